/** Retired incarnations become writer summaries, and all that knew them by their ids goes on. */
import test from 'ava'
import { changesSince } from '../../../engine/changes.js'
import { comparePositions, encodeCursor, joinCursors, mayLackDeletes,
  startOf } from '../../../engine/cursor.js'
import { canPatch, decodeHorizon, encodeHorizon } from '../../../engine/tombstones/horizon.js'
import { limits } from '../../../engine/limits.js'
import type { Shard } from '../../../engine/shard.js'
import { SimRandom } from '../../../verification/sim/random.js'
import { CommittedCursors } from '../../../storage/committed-cursors.js'
import { closeWriterSummaries, FEW_INCARNATIONS, inherit, incarnationOf, openWithFewIncarnations,
  pageOf, plus } from '../incarnations.js'
import { assertWhole, del, dump, openShard, put } from '../shards.js'

/** Each incarnation overwrites what the one before has written. */
function pass (from: number, count: number, ...shards: Shard[]): void {
  for (let id = from; id < from + count; id++) {
    incarnationOf(id, [put('last', id, { id })], ...shards)
  }
}

function dropAll (shard: Shard): void {
  shard.collect({ stable: shard.known, before: Infinity, forcedBefore: 0 })
}

test('5,000 incarnations with a record each keep vectors and cursors short (SPEC E29, E30)', t => {
  const [shard, random] = [openShard(1), new SimRandom(1)]
  const draw = (): number => random.uint32()
  const unheard = { onMoved: () => {}, onEvent: () => {} }
  const committed = new CommittedCursors({ limits, horizonOf: () => shard.horizon, ...unheard })
  let [cursor, mostIncarnations, mostBytes, given] = [startOf(0), 0, 0, 0]
  for (let incarnation = 1; incarnation <= 5000; incarnation++) {
    incarnationOf(draw(), [put(`k${incarnation}`, incarnation, { incarnation })], shard)
    if (incarnation % 10 > 0) continue
    const page = pageOf(shard, cursor)
    given += page.keys.length
    cursor = page.cursor
    mostBytes = Math.max(mostBytes, committed.commit('g', cursor)?.length ?? Infinity)
    mostIncarnations = Math.max(mostIncarnations, shard.known.size)
    inherit(shard, draw, limits)
    closeWriterSummaries(shard, limits)
  }
  t.log({ mostIncarnations, mostBytes, given, horizonBytes: encodeHorizon(shard.horizon).length })
  t.is(shard.countRecords(), 5000)
  t.true(mostIncarnations < 64 && mostBytes < 800 && given < 6 * 5000)
})

test('a replica closes a writer summary once it needs nothing of its members (SPEC E30)', t => {
  const [a, b] = [openWithFewIncarnations(1), openWithFewIncarnations(2)]
  incarnationOf(9, [del('gone', 5)], a, b)
  pass(10, 2, a)
  dropAll(a)
  const [writerSummary = new Uint8Array()] = closeWriterSummaries(a)
  const outcomes = [10, 11, 11, 11].map(next => {
    const { outcome } = b.merge(writerSummary)
    pass(next, 1, b)
    return outcome
  })
  t.deepEqual(outcomes, ['gap', 'gap', 'merged', 'known'])
  t.deepEqual([b.digest, b.encode(), b.horizon], [a.digest, a.encode(), a.horizon])
  assertWhole(t, b)
})

test('an old delta of a member is known, and its lost last entries is taken (SPEC E30, E22)', t => {
  const a = openWithFewIncarnations(1)
  const incarnation = incarnationOf(9, [put('last', 1, { id: 9 })], a)
  pass(10, 4, a)
  closeWriterSummaries(a)
  incarnation.write(put('tail', 2, { x: 1 }))
  incarnation.flush()
  t.deepEqual(incarnation.deltas.map(delta => a.merge(delta).outcome), ['known', 'merged'])
  t.deepEqual(dump(a), { last: { id: 13 }, tail: { x: 1 } })
})

for (const [incarnations, how] of [[4, 'remembered'], [40, 'forgotten']] as const) {
  test(`a replica older than summaries that are ${how} counts nothing twice (SPEC E30)`, t => {
    const [a, away] = [openWithFewIncarnations(1), openWithFewIncarnations(2)]
    incarnationOf(8, [put('deleted', 1, { x: 1 }), plus('k', 1, 5)], a, away)
    away.write(put('own', 2, { x: 1 }))
    incarnationOf(9, [del('deleted', 3)], a)
    inherit(a, () => 1000)
    dropAll(a)
    closeWriterSummaries(a)
    pass(10, incarnations, a)
    closeWriterSummaries(a)
    t.false(canPatch(a.horizon, away.known))
    away.reset(a.encode(), decodeHorizon(encodeHorizon(a.horizon), FEW_INCARNATIONS))
    a.merge(away.encode(a.known))
    away.merge(a.encode(away.known))
    const records = { k: { n: 5 }, last: { id: 9 + incarnations }, own: { x: 1 } }
    t.deepEqual([dump(a), dump(away), away.digest], [records, records, a.digest])
    t.is(a.known.has(8), how === 'forgotten')
  })
}

test('concurrent writer summaries are both taken, and cursors continue (SPEC E30, C3)', t => {
  const [a, b] = [openWithFewIncarnations(1), openWithFewIncarnations(2)]
  pass(10, 3, a, b)
  const ofA = closeWriterSummaries(a)
  pass(13, 2, a, b)
  const ofB = closeWriterSummaries(b)
  const { cursor } = pageOf(a, startOf(0))
  t.is(changesSince(b, cursor, 1).outcome, 'behind')
  for (const delta of ofB) a.merge(delta)
  for (const delta of [...ofA, ...closeWriterSummaries(a)]) b.merge(delta)
  const next = pageOf(b, cursor)
  t.deepEqual([b.digest, b.known.size, next.keys], [a.digest, 2, []])
  t.true(comparePositions(next.cursor, cursor) > 0)
})

test('a reader that has missed a member is reset (SPEC E30, C11)', t => {
  const a = openWithFewIncarnations(1)
  incarnationOf(8, [put('k', 1, { x: 1 })], a)
  const { cursor } = pageOf(a, startOf(0))
  incarnationOf(9, [del('k', 2)], a)
  dropAll(a)
  closeWriterSummaries(a)
  t.is(changesSince(a, cursor, 1).outcome, 'reset')
})

test('a reader that never catches up outlasts all remembered summaries (SPEC E30)', t => {
  const a = openWithFewIncarnations(1)
  incarnationOf(5, Array.from({ length: 500 }, (_, i) => put(`k${i}`, 1, { i })), a)
  pass(6, 4, a)
  closeWriterSummaries(a)
  let cursor = startOf(0)
  for (let id = 10; id < 60; id++) {
    pass(id, 1, a)
    cursor = pageOf(a, pageOf(a, cursor, 4).cursor, 4).cursor
    closeWriterSummaries(a)
  }
  t.not(cursor.round, undefined)
  t.true(encodeCursor(cursor).length < 150)
})

test('deletes that a new reader skipped within a summary still count (SPEC E30, C15)', t => {
  const a = openWithFewIncarnations(1)
  incarnationOf(5, [put('k', 1, { x: 1 }), put('j', 1, { x: 1 })], a)
  const earlier = pageOf(a, startOf(0)).cursor
  for (const id of [8, 9]) incarnationOf(id, [del('k', id)], a)
  const begun = { ...startOf(0), readDependency: new Map(a.known), horizon: new Map(a.known) }
  dropAll(a)
  closeWriterSummaries(a)
  const { cursor } = pageOf(a, begun)
  t.false(mayLackDeletes(joinCursors(begun, cursor)))
  t.true(mayLackDeletes(joinCursors(earlier, cursor)))
})

test('a process whose writer summary is forgotten uses no dot again (SPEC E30, E15)', t => {
  const a = openWithFewIncarnations(1)
  a.write(put('x', 1, { x: 1 }))
  a.write(plus('k', 1, 5))
  pass(10, 1, a)
  inherit(a, () => 1000)
  closeWriterSummaries(a)
  pass(11, 40, a)
  closeWriterSummaries(a)
  a.write(plus('k', 99, 1))
  const b = openWithFewIncarnations(2)
  b.reset(a.encode(), a.horizon)
  t.deepEqual([a.stateVector.get(1), b.get('k')], [3, { n: 6 }])
})
