/** One exchange: what its caller may rely on afterwards. */
import test from 'ava'
import { encodeStateVector } from '../../../engine/base/state-vector.js'
import { TURN_BUDGET_MS } from '../../../engine/time-slices.js'
import { NO_HORIZON } from '../../../engine/tombstones/horizon.js'
import { limits } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import { systemPorts } from '../../../node/system.js'
import type { CacheContext } from '../../../replication/contexts.js'
import type { Exchange, ExchangeParts } from '../../../replication/repair/exchange.js'
import { roundOf, scriptedExchange } from './scripted-exchange.js'
import { OfferedShards } from '../../../replication/peers/peer-server.js'
import { CursorFetch, type CursorFetchParts } from '../../../replication/repair/sketch-round.js'
import { NEVER_SPILLED } from '../../support/cold-shard.js'

/** A context whose clock goes on by a whole time slice each time it is read. */
function contextOf (): CacheContext {
  let nowMs = 0
  return {
    cache: 'prices',
    limits,
    timing: { requestTimeoutMs: 3000 },
    topology: new Topology({ shards: 4, groups: 2 }),
    onEvent: () => {},
    ports: {
      ...systemPorts,
      clock: { wallMs: () => nowMs, monotonicMs: () => nowMs += TURN_BUDGET_MS }
    }
  } as unknown as CacheContext
}

const ALL_THERE = { gone: [], unproven: [], tooLarge: [] }
/** It keeps up. */
const persister = { unstoredBytes: 0 }

test('an exchange closed half-way claims nothing that it did not fetch (SPEC R3)', async t => {
  const caughtUp: number[] = []
  const exchange: Exchange = scriptedExchange(contextOf(), {
    persister,
    client: {
      incarnationOf: (id: string) => ({ id, incarnation: 7 }),
      replyBytesFor: () => limits.maxDiffReplyBytes
    },
    roundTrips: {
      compare: async () => {
        exchange.close()
        return roundOf([0, 1], [0, 2])
      }
    },
    shards: NEVER_SPILLED,
    held: { phase: () => 'ready' },
    rest: {
      isGroupInBackoff: () => false,
      isShardInBackoff: () => false,
      failed: () => {},
      fetched: () => {}
    },
    inbox: { caughtUp: (_: string, __: number, group: number) => caughtUp.push(group) },
    named: new OfferedShards(new Topology({ shards: 4, groups: 2 }))
  } as unknown as ExchangeParts)
  const fetched: number[] = []
  await exchange.exchange('b', [0, 1], group => fetched.push(group))
  t.deepEqual(fetched, [1])
  t.deepEqual(caughtUp, [1])
})

/** Closes an exchange at the third of four diffs of this size. Only incarnation 1 is listed. */
async function merging (bytes: number, retired: Array<[life: number, end: number]> = []) {
  let walks = 0
  const [merged, failed]: [number[], number[]] = [[], []]
  let turns = 0
  const isOver = { now: false }
  const count = (): void => {
    turns++
    if (!isOver.now) setImmediate(count)
  }
  const diff = {
    update: new Uint8Array(bytes),
    known: encodeStateVector(new Map()),
    floor: null,
    retired
  }
  const exchange: Exchange = scriptedExchange(contextOf(), {
    persister,
    client: {
      incarnationOf: (id: string) => ({ id, incarnation: 7 }),
      replyBytesFor: () => limits.maxDiffReplyBytes
    },
    roundTrips: {
      compare: async () => roundOf([0, 1], [0, 2, 1, 3]),
      diffs: async () => {
        setImmediate(count)
        return { diffs: [0, 1, 2, 3].map(shard => ({ shard, ...diff })), rest: [], ...ALL_THERE }
      }
    },
    shards: {
      ...NEVER_SPILLED,
      known: () => new Map(),
      horizon: () => NO_HORIZON,
      stateVector: () => new Map([[1, 5]]),
      longMerges: { settle: () => [] },
      collecting: () => {
        walks++
        return []
      },
      retire: () => {},
      merge: (shard: number) => {
        merged.push(shard)
        if (merged.length === 3) exchange.close()
        return { outcome: 'merged' }
      }
    },
    held: { has: () => true, phase: () => 'ready' },
    rest: {
      isGroupInBackoff: () => false,
      isShardInBackoff: () => false,
      failed: (_: string, group: number) => failed.push(group),
      fetched: () => {}
    },
    inbox: { caughtUp: () => {} },
    named: new OfferedShards(new Topology({ shards: 4, groups: 2 }))
  } as unknown as ExchangeParts)
  await exchange.exchange('b', [0, 1])
  isOver.now = true
  return { merged, failed, turns, walks }
}

test('diffs are merged turn by turn, none once the exchange is closed (SPEC R3, B6)', async t => {
  const { merged, failed, turns } = await merging(limits.maxMergedAtOnceBytes)
  t.is(merged.length, 3)
  t.is(failed.length, 1, 'the group of the shard that was not merged')
  t.true(turns >= 2, `${turns} turns`)
})

test('small diffs share a turn: a busy node has few of them', async t => {
  t.like(await merging(100), { merged: { length: 3 }, failed: { length: 1 }, turns: 0 })
})

test('an incarnation that both have retired costs no walk of a shard (SPEC B6)', async t => {
  t.like(await merging(100, [[2, 5]]), { turns: 0, walks: 0 })
  const { turns, walks } = await merging(100, [[2, 5], [1, 5]])
  t.is(walks, 2, 'the third merge closes it')
  t.true(turns >= 2, `${turns} turns`)
})

test('cursors are merged turn by turn, none once the fetch is closed (SPEC C3, B6)', async t => {
  const context = contextOf()
  const merged: number[] = []
  const fetch: CursorFetch = new CursorFetch(context, {
    client: {
      ask: async () => {
        setImmediate(() => fetch.close())
        return Array.from({ length: 1000 }, (_, i) => [i % 4, `g${i}`, new Uint8Array()])
      }
    },
    shards: { cursors: { merge: (shard: number) => merged.push(shard) } },
    held: { has: () => true }
  } as unknown as CursorFetchParts)
  await fetch.fetchOf({ id: 'b', incarnation: 7 }, [0, 1, 2, 3])
  t.true(merged.length > 0 && merged.length < 100, `${merged.length} in one turn`)
})

/** Fetches four groups of one shard each from a peer that answers like this. */
async function fetchAll (answer: object, blocks: object | null = null) {
  const heard: Array<[group: number, wasProven: boolean]> = []
  const failed: number[] = []
  const exchange = scriptedExchange({
    ...contextOf(),
    topology: new Topology({ shards: 4, groups: 4 })
  }, {
    persister,
    client: {
      incarnationOf: (id: string) => ({ id, incarnation: 7 }),
      replyBytesFor: () => limits.maxDiffReplyBytes,
      ask: async () => blocks
    },
    roundTrips: {
      compare: async () => roundOf([0, 1, 2, 3], [0, 1, 2, 3]),
      diffs: async () => ({ diffs: [], rest: [], ...ALL_THERE, ...answer })
    },
    shards: { ...NEVER_SPILLED, known: () => new Map() },
    held: { phase: () => 'syncing', has: () => true },
    rest: {
      isGroupInBackoff: () => false,
      isShardInBackoff: () => false,
      failed: (_: string, group: number) => failed.push(group),
      fetched: () => {}
    },
    inbox: { caughtUp: () => {} },
    named: new OfferedShards(new Topology({ shards: 4, groups: 4 }))
  } as unknown as ExchangeParts)
  const error = await exchange.exchange('b', [0, 1, 2, 3], (...group) => heard.push(group))
    .then(() => '', String)
  return { heard, failed, error }
}

test('a group that the peer gives up, or is not in sync in, is not fetched (SPEC R18)', async t => {
  const { heard, failed, error } = await fetchAll({ gone: [0, 1], unproven: [0, 1, 2] })
  t.deepEqual(heard, [[2, false], [3, true]])
  t.deepEqual(failed, [0, 1])
  t.is(error, '')
})

test('a shard whose blocks do not come holds up its own group alone (SPEC R28)', async t => {
  const none = encodeStateVector(new Map())
  const damaged = { known: none, below: none, blocks: [Uint8Array.of(7)] }
  for (const [blocks, told] of [[null, /^$/], [damaged, /it has format 7/]] as const) {
    const { heard, failed, error } = await fetchAll({ tooLarge: [[1, 2 ** 30]] }, blocks)
    t.deepEqual(heard.map(([group]) => group), [0, 2, 3])
    t.deepEqual(failed, [1])
    t.regex(error, told)
  }
})
