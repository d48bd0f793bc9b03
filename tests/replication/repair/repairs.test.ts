/** A repair has a second way, where the first one fails. */
import test from 'ava'
import { RemoteError, UnavailableError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import type { CacheContext } from '../../../replication/contexts.js'
import type { ReplicationEvent } from '../../../replication/events.js'
import { Repairs, type RepairsParts } from '../../../replication/repair/repairs.js'
import { VirtualTime } from '../../support/virtual-time.js'

async function repairing (error: Error): Promise<{ exchanged: number[], events: string[] }> {
  const time = new VirtualTime(1)
  const exchanged: number[] = []
  const events: string[] = []
  const repairs = new Repairs({
    cache: 'prices',
    limits,
    ports: time.ports('a'),
    timing: { flushIntervalMs: 10 },
    membership: { members: new Map([['b', {}]]) },
    onEvent: ({ type }: ReplicationEvent) => events.push(type)
  } as unknown as CacheContext, {
    client: {
      life: (id: string) => ({ id, incarnation: 7 }),
      ask: async () => {
        throw error
      }
    },
    inbox: {
      hasBuffered: () => false,
      missing: () => ({ state: 'from', sequence: 3, batches: 50 })
    },
    exchange: {
      moving: new Map([[2, 'waits'], [3, 'is fetched']]),
      exchange: async (_: string, groups: readonly number[]) => {
        exchanged.push(...groups)
      }
    },
    rest: { groupRests: () => false },
    digests: { repairFailed: () => {} }
  } as unknown as RepairsParts)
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

test('nothing is asked of a peer that has left', async t => {
  const { exchanged, events } = await repairing(new UnavailableError('b has left'))
  t.deepEqual([exchanged, events], [[], []])
})
