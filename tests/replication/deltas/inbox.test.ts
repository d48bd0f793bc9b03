/**
 * The inbox: a position moves only over what was merged, and only what was merged is confirmed
 * (SPEC R3).
 */
import test from 'ava'
import type { CommittedCursors } from '../../../storage/committed-cursors.js'
import { limits } from '../../../engine/limits.js'
import type { MergeResult } from '../../../engine/shard.js'
import { Topology } from '../../../engine/topology/topology.js'
import { Inbox } from '../../../replication/deltas/inbox.js'
import type { DeltaBatch } from '../../../replication/deltas/outbox.js'
import type { Member } from '../../../replication/membership/heartbeat.js'

const NO_CURSORS = { merge: () => {} } as unknown as CommittedCursors
const MERGED: MergeResult = { outcome: 'merged', entries: 1, maxStamp: 1 }

function open (
  outcomeOf: (delta: Uint8Array) => MergeResult = () => MERGED,
  topology = new Topology({ shards: 4, groups: 2 })
) {
  const confirmed: number[] = []
  const missing: number[] = []
  const merged: number[] = []
  const inbox = new Inbox(
    { cache: 'prices', limits, onEvent: () => {} },
    {
      held: { has: group => group === 0, isAboutToDrop: () => false },
      traces: { keep: () => {} },
      shards: {
        topology,
        cursors: NO_CURSORS,
        withCursors: (_, work) => work(),
        mergeSoon: (shard, delta: Uint8Array) => {
          merged.push(shard)
          return outcomeOf(delta)
        }
      },
      gaps: { gap: () => {} },
      stored: {
        want: (_, __, ___, sequence) => {
          confirmed.push(sequence)
        }
      }
    }
  )
  const receive = (group: number, value: DeltaBatch): void => {
    if (inbox.receive('b', group, value) !== 'whole') missing.push(group)
  }
  return { inbox, receive, confirmed, missing, merged }
}

const batch = (sequence: number, delta = 1, shard = 0): DeltaBatch => ({
  incarnation: 7,
  sequence,
  ack: true,
  deltas: [[shard, Uint8Array.of(delta)]],
  cursors: []
})

test('batches in order are merged and confirmed one by one (SPEC R3)', t => {
  const { receive, confirmed, missing } = open()
  for (const sequence of [1, 2, 3]) receive(0, batch(sequence))
  t.deepEqual(confirmed, [1, 2, 3])
  t.deepEqual(missing, [])
})

test('a batch is confirmed again when it comes again, and never unasked', t => {
  const { receive, confirmed } = open()
  receive(0, { ...batch(1), ack: false })
  t.deepEqual(confirmed, [])
  receive(0, batch(2))
  receive(0, batch(2))
  t.deepEqual(confirmed, [2, 2])
})

test('a batch behind a missing one is merged, but confirmed only when both are (SPEC R3)', t => {
  const { inbox, receive, confirmed, missing } = open()
  receive(0, batch(1))
  receive(0, batch(3))
  t.deepEqual(confirmed, [1])
  t.deepEqual(missing, [0])
  t.deepEqual(inbox.missing('b', 7, 0), { state: 'from', sequence: 2, batches: 2 })
  void inbox.merge('b', 0, batch(2))
  t.deepEqual(confirmed, [1, 3])
  t.deepEqual(inbox.missing('b', 7, 0), { state: 'none' })
  t.deepEqual(inbox.missing('b', 7, 1), { state: 'unknown' })
})

test('batches that were merged behind a gap count once the gap is closed (SPEC R3)', t => {
  const { inbox, receive, confirmed } = open()
  for (const sequence of [5, 6, 7]) receive(0, batch(sequence))
  inbox.caughtUp('b', 7, 0, 3)
  t.deepEqual(inbox.missing('b', 7, 0), { state: 'from', sequence: 4, batches: 4 })
  inbox.caughtUp('b', 7, 0, 4)
  t.deepEqual([inbox.missing('b', 7, 0), confirmed], [{ state: 'none' }, [7]])
})

test('batches behind a gap do not count across one that is lacking or not merged (SPEC R3)', t => {
  for (const between of [[], [batch(4, 9)]]) {
    const { inbox, receive, confirmed } = open(([n]) => n === 9 ? { outcome: 'gap' } : MERGED)
    for (const each of [batch(3), ...between, batch(5)]) receive(0, each)
    inbox.caughtUp('b', 7, 0, 3)
    t.deepEqual(confirmed, [])
    t.like(inbox.missing('b', 7, 0), { sequence: 4 })
  }
})

test('a delta of a child shard behind a gap is merged from the buffer (SPEC R3, R63)', t => {
  let outcome: MergeResult = { outcome: 'gap' }
  const topology = new Topology({ shards: 8, groups: 2, history: 's' })
  const { inbox, receive, confirmed } = open(() => outcome, topology)
  receive(0, { ...batch(2, 1, topology.shardAt(0)), history: 's' })
  inbox.caughtUp('b', 7, 0, 1)
  outcome = MERGED
  t.true(inbox.mergeBuffered('b', 7, 0))
  t.deepEqual(confirmed, [2])
})

test('deltas that overtook a diff are merged after it, and confirmed only then (SPEC R3)', t => {
  let outcome: MergeResult = { outcome: 'gap' }
  const { inbox, receive, confirmed } = open(() => outcome)
  for (const sequence of [4, 5, 6]) receive(0, batch(sequence))
  t.false(inbox.hasBuffered('b', 7, 0))
  inbox.caughtUp('b', 7, 0, 4)
  t.deepEqual([inbox.mergeBuffered('b', 7, 0), inbox.hasBuffered('b', 7, 0)], [false, true])
  outcome = MERGED
  t.deepEqual([inbox.mergeBuffered('b', 7, 0), confirmed], [true, []])
  t.deepEqual([inbox.mergeBuffered('b', 7, 0), confirmed], [true, [6]])
  t.false(inbox.hasBuffered('b', 7, 0))
})

test('a batch behind a gap that was refused does not count when the gap is closed', t => {
  const { inbox, receive, confirmed } = open(() => ({ outcome: 'refused', reason: 'test' }))
  receive(0, batch(5))
  inbox.caughtUp('b', 7, 0, 4)
  t.deepEqual([inbox.hasBuffered('b', 7, 0), confirmed], [false, []])
})

for (const outcome of [{ outcome: 'gap' }, { outcome: 'refused', reason: 'test' }] as const) {
  const fate = outcome.outcome === 'gap' ? 'behind a gap' : 'refused'
  test(`a batch whose delta is ${fate} is not confirmed (SPEC R3)`, t => {
    const { inbox, receive, confirmed, missing } = open(delta => delta[0] === 9 ? outcome : MERGED)
    receive(0, batch(1, 9))
    t.deepEqual(confirmed, [])
    t.deepEqual(missing, [0])
    inbox.caughtUp('b', 7, 0, 1)
    t.deepEqual(confirmed, [1])
  })
}

test('a delta of a shard that is not in the group is not merged (SPEC R10)', t => {
  const { receive, confirmed, merged } = open()
  receive(0, batch(1, 1, 1))
  t.deepEqual(merged, [])
  t.deepEqual(confirmed, [])
})

test('a batch of a group that is not held is passed over', t => {
  const { receive, merged, missing } = open()
  receive(5, batch(1))
  t.deepEqual(merged, [])
  t.deepEqual(missing, [])
})

test('a new incarnation of a peer starts a new count', t => {
  const { inbox, receive, confirmed } = open()
  receive(0, batch(1))
  receive(0, { ...batch(1), incarnation: 8 })
  t.deepEqual(confirmed, [1, 1])
  t.is(inbox.lag, 0)
})

test('a late batch of an old incarnation leaves the positions of the new one (SPEC R3)', t => {
  const { inbox, receive, confirmed } = open()
  const late = { ...batch(90), incarnation: 6 }
  receive(0, batch(1))
  receive(0, late)
  t.deepEqual(inbox.missing('b', 7, 0), { state: 'none' })
  receive(0, batch(3))
  receive(0, late)
  receive(0, batch(2))
  t.deepEqual(confirmed, [1, 3])
  t.true(inbox.lag > 0)
  inbox.heard({ id: 'b', incarnation: 7, caches: {} } as unknown as Member)
  t.is(inbox.lag, 0, 'the life that a heartbeat names is the only one left')
})
