/** Copies of the entries of ended incarnations change no record, wherever they are merged. */
import assert from 'node:assert/strict'
import test from 'ava'
import * as fc from 'fast-check'
import { NO_ROW } from '../../../engine/row/row.js'
import type { Shard } from '../../../engine/shard.js'
import { NO_HORIZON } from '../../../engine/tombstones/horizon.js'
import { assertProperty } from '../../support/properties.js'
import { histories, play } from '../histories.js'
import { closeWriterSummaries, inherit, incarnationOf, openWithFewIncarnations,
  plus } from '../incarnations.js'
import { assertWhole, del, dump, openShard, put, replace } from '../shards.js'

function replicas () {
  const [a, b] = [openWithFewIncarnations(1), openWithFewIncarnations(2)]
  incarnationOf(10, [put('other', 1, { x: 1 })], a, b)
  return { a, b }
}

test('two concurrent writer compactions leave each entry once (SPEC E29)', t => {
  const { a, b } = replicas()
  const operations = [{ kind: 'add', field: 'tags', element: 'new' }, {
    kind: 'max',
    field: 'top',
    value: 7
  }, { kind: 'increment', field: 'once', by: 3, once: true }] as const
  incarnationOf(
    11,
    [plus('k', 5, 2), { key: 'ops', version: 5, stamp: 5, row: NO_ROW, operations }],
    a,
    b
  )
  incarnationOf(
    12,
    [plus('k', 6, 3), del('gone', 6), { ...put('ttl', 6, { x: 1 }), expires: 9 }],
    a,
    b
  )
  const [records, entries] = [dump(a), a.liveEntries]
  const twice = (
    shard: Shard,
    target: number
  ): Uint8Array[] => [...inherit(shard, () => target + 1), ...inherit(shard, () => target)]
  const [ofA, ofB] = [twice(a, 100), twice(b, 200)]
  for (const delta of ofA) b.merge(delta)
  for (const delta of ofB) a.merge(delta)
  t.deepEqual([dump(a), a.liveEntries], [records, entries])
  t.deepEqual(a.encode(), b.encode())
  t.deepEqual(a.retire(a.known, new Set()), [10, 11, 12, 101, 100, 201])
  t.is(a.index.get('ttl')?.extra?.expires, 9)
  assertWhole(t, a)
})

test('a running incarnation counts on beside its copied increments (SPEC E29, E15)', t => {
  const { a } = replicas()
  const incarnation = incarnationOf(11, [plus('k', 5, 2)], a)
  inherit(a, () => 100)
  incarnation.merge(a.encode())
  incarnation.write(plus('k', 6, 1))
  a.merge(incarnation.encode())
  t.deepEqual([a.get('k'), incarnation.get('k'), a.liveEntries], [{ n: 3 }, { n: 3 }, 3])
})

test('a concurrent write wins over the copy of a writer compaction (SPEC E29, E10)', t => {
  const { a } = replicas()
  incarnationOf(11, [put('k', 5, { x: 'first' }, 7)], a)
  inherit(a, () => 100)
  incarnationOf(3, [put('k', 5, { x: 'second' }, 8)], a)
  t.deepEqual(a.get('k'), { x: 'second' })
})

test('the copy of a replacement waits for the write that took its fields (SPEC E29)', t => {
  const { a, b } = replicas()
  incarnationOf(11, [replace('k', 5, { x: 1 })], a, b)
  const later = incarnationOf(500, [put('k', 6, { x: 2 }), put('large', 6, { x: 1 })], a)
  const [copies = new Uint8Array()] = inherit(a, () => 100)
  t.is(b.merge(copies).outcome, 'gap')
  t.deepEqual(b.get('k'), { x: 1 })
  b.merge(later.encode())
  t.is(b.merge(copies).outcome, 'merged')
  t.deepEqual(b.encode(), a.encode())
})

test('a delete that has lost a tie stays below the winner as a copy (SPEC E29)', t => {
  const { a } = replicas()
  incarnationOf(11, [del('k', 5)], a)
  t.is(inherit(a, () => 100).length, 1)
  incarnationOf(12, [put('k', 5, { x: 1 })], a)
  t.deepEqual(a.get('k'), { x: 1 })
})

test('an id that the shard has seen is no compaction target (SPEC E29, A5)', t => {
  const { a } = replicas()
  for (const id of [11, 100]) incarnationOf(id, [put(`k${id}`, 5, { x: 1 })], a)
  t.deepEqual(inherit(a, () => 100), [])
})

for (const way of ['a delta', 'a reset', 'a reset of the other side'] as const) {
  test(`a copy that comes by ${way} undoes no forgotten delete (SPEC E29)`, t => {
    const { a, b } = replicas()
    incarnationOf(11, [put('k', 5, { x: 1 }), plus('k', 5, 2), put('stays', 5, { x: 1 })], a, b)
    const copies = inherit(a, () => 100)
    b.write(del('k', 6))
    b.collect({ stable: b.known, before: Infinity, forcedBefore: 0 })
    const forgetful = openWithFewIncarnations(3)
    forgetful.reset(b.encode(), { ...NO_HORIZON, below: b.horizon.below })
    if (way === 'a delta') t.like(copies.map(it => forgetful.merge(it)), [{ isTrimmed: true }])
    if (way === 'a reset of the other side') forgetful.reset(a.encode(), a.horizon)
    a.reset(forgetful.encode(), forgetful.horizon)
    forgetful.merge(a.encode(forgetful.known))
    t.deepEqual(dump(a), { other: { x: 1 }, stays: { x: 1 } })
    t.deepEqual(forgetful.encode(), a.encode())
  })
}

test('an element that many writers added is copied in small steps (SPEC E29, B6)', t => {
  const a = openWithFewIncarnations(1)
  const operations = [{ kind: 'add', field: 'tags', element: 'new' }] as const
  for (let id = 10; id < 266; id++) incarnationOf(id, [{ ...plus('k', id, 1), operations }], a)
  t.is(inherit(a, () => 5).length, 16)
  t.deepEqual(a.get('k'), { tags: ['new'] })
})

test('the copies of a counter of many incarnations do not meet each other (SPEC E29, B6)', t => {
  const a = openWithFewIncarnations(1)
  for (let id = 10; id < 266; id++) incarnationOf(id, [plus('k', id, 1)], a)
  t.is(inherit(a, () => 5).length, 1)
  t.deepEqual(a.get('k'), { n: 256 })
})

test('writer compactions and summaries never change a record (SPEC E29, E1)', async t => {
  const points = fc.array(fc.boolean(), { minLength: 8 })
  const property = fc.property(histories, points, (steps, takes) => {
    const [plain, target, peer] = [openShard(1), openShard(2), openShard(3)]
    for (const [at, delta] of play(steps, false).deltas.entries()) {
      for (const shard of [plain, target, peer]) shard.merge(delta)
      if (takes[at % takes.length] === true) {
        for (const each of [...inherit(target, () => 7000 - at), ...closeWriterSummaries(target)]) {
          peer.merge(each)
        }
      }
      assert.deepEqual(
        [dump(target), dump(peer), peer.digest],
        [dump(plain), dump(plain), target.digest]
      )
    }
  })
  await assertProperty(t, 'tests/engine/blocks/writer-compaction.test.ts', property, 200)
})
