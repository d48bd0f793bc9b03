/** A node that fetches a placement group is not sent all of it by each of its replicas at once. */
import test from 'ava'
import { decodeStateVector, encodeStateVector } from '../../../engine/base/state-vector.js'
import { encodeHorizon, NO_HORIZON, type Horizon } from '../../../engine/tombstones/horizon.js'
import { limits } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { CacheContext } from '../../../replication/contexts.js'
import { OfferedShards } from '../../../replication/peers/peer-server.js'
import { ShardFetchLocks, type ExchangeParts } from '../../../replication/repair/exchange.js'
import { roundOf, scriptedExchange } from './scripted-exchange.js'
import { VirtualTime } from '../../support/virtual-time.js'
import { NEVER_SPILLED } from '../../support/cold-shard.js'

const ROUND_TRIP_MS = 100
const TIMEOUT_MS = 3000
const ALL = new Map([[1, 1000]])

/**
 * Group 0 has shard 0, and group 1 shard 1, which has a write of this node. The peer `silent`
 * answers no request for diffs.
 */
function fetcher (phase: string | undefined, horizonOfPeers?: Horizon) {
  const time = new VirtualTime(1)
  const ports = time.ports('a')
  const topology = new Topology({ shards: 2, groups: 2 })
  const merged = new Set<number>()
  const sentWhole: string[] = []
  const applied: string[] = []
  const apply = (how: string) => (shard: number) => {
    merged.add(shard)
    applied.push(how)
    return { outcome: 'merged' }
  }
  const horizon = horizonOfPeers === undefined ? null : encodeHorizon(horizonOfPeers)
  const diffs = async (peer: string, shards: ReadonlyArray<[number, Uint8Array]>) => {
    if (peer === 'silent') await new Promise(() => {})
    await new Promise<void>(resolve => ports.timers.after(ROUND_TRIP_MS, resolve))
    const empty = shards.filter(([, known]) => decodeStateVector(known, limits).size === 0)
    sentWhole.push(...empty.map(([shard]) => `${shard} by ${peer}`))
    const diff = { update: new Uint8Array(), known: encodeStateVector(ALL), floor: horizon }
    return empty.map(([shard]) => ({ ...diff, shard, retired: [] }))
  }
  const context = {
    limits,
    topology,
    ports,
    timing: { requestTimeoutMs: TIMEOUT_MS },
    onEvent () {}
  }
  const exchange = scriptedExchange(context as unknown as CacheContext, {
    persister: { unstoredBytes: 0 },
    client: {
      incarnationOf: (id: string) => ({ id, incarnation: 7 }),
      replyBytesFor: () => limits.maxDiffReplyBytes
    },
    roundTrips: {
      compare: async (_: unknown, groups: number[]) => roundOf(groups, groups),
      diffs: async ({ id }: { id: string }, shards: Array<[number, Uint8Array]>) => ({
        diffs: await diffs(id, shards),
        rest: [],
        gone: [],
        unproven: [],
        tooLarge: []
      })
    },
    shards: {
      ...NEVER_SPILLED,
      known: (shard: number) => merged.has(shard) ? ALL : new Map(),
      stateVector: (shard: number) => new Map(shard === 1 ? [[7, 1]] : []),
      horizon: () => NO_HORIZON,
      at: () => ({ state: 'absent' }),
      longMerges: { settle: () => [] },
      merge: apply('merge'),
      reset: apply('reset')
    },
    held: { has: () => true, phase: () => phase },
    rest: { isGroupInBackoff: () => false, isShardInBackoff: () => false, fetched () {} },
    inbox: { caughtUp () {} },
    named: new OfferedShards(topology)
  } as unknown as ExchangeParts)
  return { time, exchange, sentWhole, applied }
}

test('replicas that are asked at once send a syncing shard whole only once (SPEC R3)', async t => {
  const { time, exchange, sentWhole } = fetcher('syncing')
  const fetched: string[] = []
  const asked = [['b', [0]], ['c', [0, 1]], ['d', [0, 1]]] as const
  await time.wait(
    Promise.all(
      asked.map(([peer, groups]) =>
        exchange.exchange(peer, groups, group => fetched.push(`${group} of ${peer}`))
      )
    )
  )
  t.deepEqual(sentWhole, ['0 by b', '1 by c'])
  t.deepEqual(fetched.sort(), ['0 of b', '0 of c', '0 of d', '1 of c', '1 of d'])
})

test('a silent replica keeps others from a shard for the time of a request (SPEC R3)', async t => {
  const { time, exchange, sentWhole } = fetcher('syncing')
  void exchange.exchange('silent', [0])
  await time.wait(exchange.exchange('c', [0, 1]))
  t.deepEqual(sentWhole, ['1 by c', '0 by c'])
  t.is(time.nowMs, TIMEOUT_MS + ROUND_TRIP_MS)
})

test('a shard whose answer is here stays taken until it is merged (SPEC R3)', async t => {
  const time = new VirtualTime(1)
  const ports = time.ports('a')
  const context = { ports, timing: { requestTimeoutMs: TIMEOUT_MS } }
  const asked = new ShardFetchLocks(context as CacheContext)
  const merged = new Promise<void>(resolve => ports.timers.after(3 * TIMEOUT_MS, resolve))
  asked.take([0], merged, () => true)
  asked.take([1], merged.then(() => Promise.reject(new Error('refused'))), () => true)
  await time.advance(2 * TIMEOUT_MS)
  t.deepEqual([asked.isTaken(0), asked.isTaken(1)], [true, true])
  await time.advance(2 * TIMEOUT_MS)
  t.deepEqual([asked.isTaken(0), asked.isTaken(1)], [false, false])
})

test('the repair of a group that is ready waits for no other replica (SPEC R3)', async t => {
  const { time, exchange } = fetcher('ready')
  void exchange.exchange('silent', [0])
  await time.wait(exchange.exchange('c', [0]))
  t.is(time.nowMs, ROUND_TRIP_MS)
})

test('a stray waits for no silent replica: owners may lack its writes (SPEC R3)', async t => {
  const { time, exchange } = fetcher('stray')
  void exchange.exchange('silent', [1])
  await time.wait(exchange.exchange('c', [1]))
  t.is(time.nowMs, ROUND_TRIP_MS)
})

test('no replica is asked for the shards of a group that was given up (SPEC R19)', async t => {
  const { time, exchange, sentWhole } = fetcher(undefined)
  await time.wait(exchange.exchange('b', [0, 1], () => t.fail('it was not fetched')))
  t.deepEqual(sentWhole, [])
})

test('a stray is fetched only where it has something that its owners need (SPEC R19)', async t => {
  const { time, exchange, sentWhole } = fetcher('stray')
  await time.wait(exchange.exchange('b', [0, 1]))
  t.deepEqual(sentWhole, ['1 by b'])
})

test('a stray that three owners answer at once is reset by the first alone (SPEC R3)', async t => {
  const { time, exchange, sentWhole, applied } = fetcher('stray', { ...NO_HORIZON, below: ALL })
  await time.wait(Promise.all(['b', 'c', 'd'].map(peer => exchange.exchange(peer, [1]))))
  t.is(sentWhole.length, 3)
  t.deepEqual(applied, ['reset', 'merge', 'merge'])
})
