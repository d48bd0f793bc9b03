/** A repair has a second way, where the first one fails. */
import test from 'ava'
import { RemoteError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { TURN_BUDGET_MS } from '../../../engine/time-slices.js'
import { systemPorts } from '../../../node/system.js'
import type { CacheContext } from '../../../replication/contexts.js'
import type { ReplicationEvent } from '../../../replication/events.js'
import { PeerOrder, RepairScheduler,
  type RepairSchedulerParts } from '../../../replication/repair/repair-scheduler.js'
import { VirtualTime } from '../../support/virtual-time.js'

const NOBODY_NEAR = { nearerThan: () => new Map(), isOnTime: () => true, distanceTo: () => 2 }

/** Of the groups, only 2 has entries here. */
async function repairing (
  error: Error,
  phase = 'ready',
  isWithItsOwners = false,
  isFragment = false
) {
  const time = new VirtualTime(1)
  const exchanged: number[] = []
  const events: string[] = []
  const repairs = new RepairScheduler({
    cache: 'prices',
    limits,
    ports: time.ports('a'),
    topology: { shardsOf: (group: number) => [group] },
    timing: { flushIntervalMs: 10 },
    membership: { members: new Map([['b', {}]]) },
    onEvent: ({ type }: ReplicationEvent) => events.push(type)
  } as unknown as CacheContext, {
    client: {
      incarnationOf: (id: string) => ({ id, incarnation: 7 }),
      ask: async () => {
        throw error
      }
    },
    inbox: {
      applied: () => undefined,
      hasBuffered: () => false,
      missing: () => ({ state: 'from', sequence: 3, batches: 50 })
    },
    exchange: {
      moving: new Map([[2, 'waits'], [3, 'is fetched']]),
      exchange: async (_: string, groups: readonly number[]) => {
        exchanged.push(...groups)
      }
    },
    held: {
      phase: () => phase,
      isDeferred: () => false,
      isWithItsOwners: () => isWithItsOwners,
      isFragment: () => isFragment
    },
    shards: { stateVector: (shard: number) => new Map(shard === 2 ? [[7, 1]] : []) },
    rest: { isGroupInBackoff: () => false },
    digests: { repairFailed: () => {} },
    peerOrder: new PeerOrder(NOBODY_NEAR, { phase: () => 'ready' })
  } as unknown as RepairSchedulerParts)
  repairs.missing('b', 1)
  repairs.missing('b', 2, true) // a writer waits, and its turn may be far away
  repairs.missing('b', 3, true)
  await time.advance(1000)
  return { exchanged, events }
}

test('groups whose batches cannot come again are compared as a whole (SPEC R4)', async t => {
  const tooLarge = new RemoteError('LIMIT_EXCEEDED', 'too many parts', {
    changed: 'no',
    retryable: false
  })
  t.deepEqual(await repairing(tooLarge), { exchanged: [1, 2], events: [] })
})

test('a stray group is not fetched where it has nothing, or its owners have it', async t => {
  const refused = new RemoteError('LIMIT_EXCEEDED', 'no', { changed: 'no', retryable: false })
  t.deepEqual((await repairing(refused, 'stray')).exchanged, [2])
  t.deepEqual((await repairing(refused, 'stray', true)).exchanged, [])
})

test('a fragment is fetched only while this node owns it (SPEC R4)', async t => {
  const refused = new RemoteError('LIMIT_EXCEEDED', 'no', { changed: 'no', retryable: false })
  t.deepEqual((await repairing(refused, 'stray', false, true)).exchanged, [])
  t.deepEqual((await repairing(refused, 'syncing', false, true)).exchanged, [1, 2])
})

/** By turn of a busy event loop, how many of 40 batches of this size are merged behind a gap. */
async function mergedByTurn (bytes: number): Promise<number[]> {
  const counts: number[] = []
  let [left, nowMs, isNewTurn] = [40, 0, true]
  const repairs = new RepairScheduler({
    limits,
    ports: { ...systemPorts, clock: { monotonicMs: () => nowMs += TURN_BUDGET_MS } },
    membership: { members: new Map([['b', {}]]) }
  } as unknown as CacheContext, {
    held: { phase: () => 'ready' },
    client: { incarnationOf: (id: string) => ({ id, incarnation: 7 }) },
    inbox: {
      applied: () => undefined,
      hasBuffered: () => true,
      bufferedBytes: () => bytes,
      missing: () => ({ state: 'none' }),
      mergeBuffered: () => {
        counts.push(1 + (isNewTurn ? 0 : counts.pop() ?? 0))
        isNewTurn = false
        queueMicrotask(() => isNewTurn = true)
        return --left > 0
      }
    }
  } as unknown as RepairSchedulerParts)
  await repairs.now('b', [0])
  return counts
}

test('batches behind a gap are merged in chunks of a bounded size (SPEC B6)', async t => {
  t.deepEqual(await mergedByTurn(1), [32, 8])
  t.deepEqual(await mergedByTurn(limits.maxMergedAtOnceBytes / 16), [16, 16, 8])
  t.is((await mergedByTurn(limits.maxDeltaBytes)).length, 40)
})
