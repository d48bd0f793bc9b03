/**
 * Reading dirty shards from a replica that answers as told; whole clusters of replicas are in
 * consumer.test.ts.
 */
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { encodeCursor, startOf, decodeCursor } from '../../../engine/cursor.js'
import { UnavailableError } from '../../../engine/errors.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { RequestClient } from '../../../pubsub/client/request-client.js'
import { encodeChanges } from '../../../pubsub/protocol/codecs.js'
import type { PollPage } from '../../../pubsub/protocol/requests.js'
import { ConsumerScope } from '../../../pubsub/consumer/scope.js'
import type { RejectedCommit } from '../../../pubsub/consumer/commits.js'
import { cursorsAt } from '../../../pubsub/consumer/positions.js'
import { ShardReader } from '../../../pubsub/consumer/shard-reader.js'
import type { ConsumerContext } from '../../../pubsub/context.js'
import type { PubsubEvent } from '../../../pubsub/events.js'
import type { Router } from '../../../replication/membership/router.js'

const SHAPE = { shards: 4, groups: 2, replicas: 2 }

/**
 * A reader of shards that are all dirty, and two replicas that answer each poll with the next of
 * `answers`.
 */
function reading (
  answers: ReadonlyArray<PollPage[] | Error> | ((shards: readonly number[]) => PollPage[]),
  maxShardsPerPoll = limits.maxShardsPerPoll
) {
  let nowMs = 0
  const asked: string[] = []
  const left = typeof answers === 'function' ? [] : [...answers]
  const topology = new Topology(SHAPE)
  const router = {
    cache: 'prices',
    topology,
    replicas: () => ['a', 'b'],
    isNearer: () => false
  } as unknown as Router
  const requests = {
    begin: () => undefined,
    ask: (replica: string, _: string, poll: { shards: ReadonlyArray<readonly [number]> }) => {
      asked.push(replica)
      const answer = typeof answers === 'function'
        ? answers(poll.shards.map(([shard]) => shard))
        : left.shift() ?? []
      return answer instanceof Error ? Promise.reject(answer) : Promise.resolve(answer)
    }
  } as unknown as RequestClient
  const events: PubsubEvent[] = []
  const ending = new AbortController()
  const scope = new ConsumerScope(
    {
      router,
      requests,
      ports: { clock: { wallMs: () => nowMs, monotonicMs: () => nowMs } },
      limits: { ...limits, maxShardsPerPoll },
      slots: { areMany: false },
      pace: () => ({ heartbeatMs: 100, failureTimeoutMs: 400 }),
      onEvent: event => {
        events.push(event)
      }
    } as ConsumerContext,
    'test',
    ending.signal
  )
  const { positions } = scope
  for (const shard of router.topology.allShards()) positions.markDirty(shard)
  const saved: number[][] = []
  /** The answer to the next commit. */
  const standing: RejectedCommit[] = []
  const failures: Error[] = []
  const reader = new ShardReader(scope, {
    write: cursors => {
      const error = failures.shift()
      if (error !== undefined) return Promise.reject(error)
      saved.push(cursors.map(([shard]) => shard))
      return Promise.resolve(standing.splice(0))
    }
  })
  return {
    reader,
    scope,
    positions,
    events,
    asked,
    saved,
    standing,
    failures,
    wait: (ms: number) => {
      nowMs += ms
    }
  }
}

const page = (shard: number, parts: Partial<PollPage> = {}): PollPage => ({
  shard,
  behind: false,
  reset: false,
  changes: encodeChanges([]),
  cursor: encodeCursor(startOf(shard)),
  more: false,
  ...parts
})
const whole = (parts: Partial<PollPage> = {}): PollPage[] =>
  [0, 1, 2, 3].map(shard => page(shard, parts))

const ends = (...inSync: number[]) => ({ inSync, notInSync: [] })

const STALLED = { changes: [], resets: [], ends: ends(), hasSkipped: false, isStalled: true }

test('a start is committed before the consumer is told to forget (SPEC C11, C1)', async t => {
  const { reader, saved, failures, asked } = reading([[page(0), page(1, { reset: true }), page(2),
    page(3)], [page(1)]])
  const away = new UnavailableError('no holder')
  failures.push(away, away)
  t.deepEqual((await reader.read(10)).resets, [])
  t.deepEqual(await reader.read(10), STALLED)
  t.is(asked.length, 1, 'nothing of it is read before')
  t.deepEqual((await reader.read(10)).resets, [1])
  t.deepEqual(saved, [[1]])
})

// Hints came for the busy shard while it was polled, and it filled each answer.
test('a shard that changes all the time waits behind those that were not answered', async t => {
  const asked: number[][] = []
  const { reader, positions } = reading(shards => {
    asked.push([...shards])
    positions.markDirty(0)
    return [page(shards[0] as number)]
  })
  for (let i = 0; i < 5; i++) await reader.read(10)
  t.deepEqual(asked.map(([first]) => first), [0, 1, 2, 3, 0])
})

test('a shard no replica can continue starts over in the end, named once (SPEC C12)', async t => {
  const behind = whole({ behind: true, cursor: null })
  const { reader, wait, saved } = reading([behind, behind, behind, whole(), whole()])
  t.deepEqual(await reader.read(10), STALLED)
  wait(1199)
  t.deepEqual((await reader.read(10)).resets, [])
  wait(1)
  t.deepEqual((await reader.read(10)).resets, [], 'it has to say so once more')
  t.deepEqual(saved, [])
  t.deepEqual([...(await reader.read(10)).resets].sort((a, b) => a - b), [0, 1, 2, 3])
  t.deepEqual((await reader.read(10)).resets, [])
})

test('each shard is asked of each replica, however few fit into a poll (SPEC C12)', async t => {
  const behind = (shards: readonly number[]): PollPage[] =>
    shards.map(shard =>
      page(shard, saved.flat().includes(shard) ? {} : { behind: true, cursor: null })
    )
  const { reader, wait, saved } = reading(behind, 1)
  for (let polls = 0; polls < 16; polls++) t.deepEqual((await reader.read(10)).resets, [])
  t.deepEqual(saved, [])
  wait(1200)
  const resets: number[] = []
  for (let polls = 0; polls < 8; polls++) resets.push(...(await reader.read(10)).resets)
  t.deepEqual([...new Set(resets)].sort((a, b) => a - b), [0, 1, 2, 3])
})

test('while a replica waits for others no shard starts over (SPEC C12)', async t => {
  const behind = whole({ behind: true, cursor: null })
  const waits = whole({ behind: true, unproven: true, cursor: null })
  const { reader, wait, saved } = reading([behind, waits, behind, waits, behind, behind, whole()])
  for (let i = 0; i < 6; i++) {
    t.deepEqual((await reader.read(10)).resets, [])
    wait(1300)
  }
  t.deepEqual(saved, [])
  t.is((await reader.read(10)).resets.length, 4, 'neither of them waits any more')
})

test('two replicas that are behind in one shard mean a pause every time (SPEC C12)', async t => {
  const behind = [page(0, { behind: true, cursor: null }), page(1), page(2), page(3)]
  const { reader, asked } = reading([behind, behind, behind])
  for (let i = 0; i < 3; i++) {
    t.deepEqual(await reader.read(10), {
      changes: [],
      resets: [],
      ends: ends(1, 2, 3),
      hasSkipped: false,
      isStalled: true
    })
  }
  t.deepEqual(asked, ['a', 'b', 'a'])
})

test('that all replicas are behind is said once, and why it starts over (SPEC C13)', async t => {
  const behind = [page(0, { behind: true, cursor: null }), page(1), page(2), page(3)]
  const { reader, scope, events, wait } = reading([behind, behind, behind, behind, whole()])
  const of = { cache: 'prices', consumerGroup: 'test' }
  await reader.read(10)
  t.deepEqual(events, [], 'another holder may go on')
  t.is(scope.behindShards.size, 1)
  wait(50)
  await reader.read(10)
  const told = [{
    type: 'consumer-behind',
    ...of,
    shards: [0],
    unlistedShards: 0,
    forMs: 50
  }] as const
  t.deepEqual(events, [...told])
  await reader.read(10)
  t.deepEqual(events, [...told])
  wait(1200)
  await reader.read(10)
  t.deepEqual(events, [...told])
  await reader.read(10)
  const reset = {
    type: 'consumer-reset',
    ...of,
    shards: [0],
    unlistedShards: 0,
    why: 'patience'
  } as const
  t.deepEqual(events, [...told, reset])
  await reader.read(10)
  t.is(scope.behindShards.size, 0)
})

test('a reset is reported again by the next consumer of the group (SPEC C11)', async t => {
  const { reader } = reading([whole()])
  reader.resume(2, encodeCursor(startOf(2, 1)))
  reader.resume(3, encodeCursor(startOf(3, 0)))
  t.deepEqual((await reader.read(10)).resets, [2])
})

test('a start counts before it is told, whoever else started over (SPEC C11)', async t => {
  const { reader, positions, saved, standing } = reading([[page(0), page(1, { reset: true }),
    page(2), page(3)], [page(1)]])
  standing.push([1, 4, 'superseded'])
  t.deepEqual((await reader.read(10)).resets, [])
  t.is(decodeCursor(positions.cursor(1) as Uint8Array, 1, limits).generation, 5)
  t.deepEqual((await reader.read(10)).resets, [1])
  t.deepEqual(saved, [[1], [1]])
})

test('a commit that does not count is reported, and the next one does (SPEC C3, C11)', async t => {
  const seen = new Map([[7, 5]])
  const cursor = encodeCursor({ ...startOf(1), seen, readDependency: seen })
  const { reader, positions, events } = reading([[page(0), page(1, { cursor }), page(2), page(3)], [
    page(1, { cursor: encodeCursor({ ...startOf(1, 3), seen, readDependency: seen }) })
  ]])
  await reader.read(10)
  // Another consumer of the group has started shard 1 over, and has read a part of it since.
  for (let i = 0; i < 2; i++) {
    reader.committed(reader.uncommitted(), [[1, 3, 'superseded'], [2, 0, 'superseded']])
  }
  t.deepEqual(events, [{
    type: 'consumer-reset',
    cache: 'prices',
    consumerGroup: 'test',
    shards: [1],
    unlistedShards: 0,
    why: 'group'
  }])
  t.deepEqual([...positions.dirty()], [1])
  t.deepEqual((await reader.read(10)).resets, [], 'its program lacks nothing')
  const [[shard, next] = []] = cursorsAt(reader.uncommitted())
  t.is(shard, 1)
  t.is(decodeCursor(next as Uint8Array, 1, limits).generation, 3)
})

test('the timeout counts the time in which replicas were asked (SPEC C12)', async t => {
  const behind = whole({ behind: true, cursor: null })
  const { reader, wait, events } = reading(shards =>
    behind.filter(({ shard }) => shards.includes(shard))
  )
  for (let i = 0; i < 4; i++) await reader.read(10)
  wait(60_000) // the program took its time
  await reader.read(10)
  t.false(events.some(({ type }) => type === 'consumer-reset'))
  await reader.read(10)
  await reader.read(10)
  t.true(events.some(({ type }) => type === 'consumer-reset'))
})
