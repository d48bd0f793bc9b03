/** Operations that were taken where a reset of an earlier date was not known yet (SPEC E18). */
import test from 'ava'
import type { Operation } from '../../../engine/fields/registry.js'
import { limits } from '../../../engine/limits.js'
import type { Write } from '../../../engine/write/write.js'
import { del, openShard, type TestShard } from '../shards.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'
import { finish } from '../../../engine/time-slices.js'

const increment = (by: number): Operation => ({ kind: 'increment', field: 'n', by })
const sequenced = (value: number, field = 'n'): Operation => ({
  kind: 'sequenced',
  field,
  sequence: value,
  value
})
const add = (element: string): Operation => ({ kind: 'add', field: 'tags', element })
const remove = (element: string): Operation => ({ kind: 'remove', field: 'tags', element })

function operate (shard: TestShard, version: number, ...operations: Operation[]): void {
  shard.write({ key: 'k', version, stamp: version, row: NO_ROW, operations })
}

/** Each gets what the others had at the same moment, until nobody has anything new. */
function exchange (...shards: TestShard[]): void {
  for (let round = 0; round < 3; round++) {
    const all = shards.map(shard => shard.encode())
    for (const shard of shards) for (const update of all) shard.merge(update)
  }
}

test('an operation that is timestamped after a delete counts, also where that comes later', t => {
  const [a, b] = [openShard(1), openShard(2)]
  operate(a, 1, increment(5), add('x'))
  exchange(a, b)
  a.write(del('k', 10))
  operate(b, 9, increment(100), add('old'))
  operate(b, 11, increment(1), add('y'), add('z'))
  operate(b, 12, remove('z'))
  exchange(a, b)
  t.deepEqual(a.get('k'), { n: 1, tags: ['y'] })
  t.deepEqual(a.encode(), b.encode())
})

test('the reset of one field leaves the operations on others alone', t => {
  const [a, b] = [openShard(1), openShard(2)]
  operate(a, 1, increment(5), add('x'))
  exchange(a, b)
  a.write({ key: 'k', version: 10, stamp: 10, row: rowOf({ n: undefined }) })
  operate(b, 11, increment(1), add('y'))
  exchange(a, b)
  t.deepEqual(a.get('k'), { n: 1, tags: ['x', 'y'] })
  t.deepEqual(a.encode(), b.encode())
})

test('each field of a write outlives the reset of its own, however late it comes', t => {
  const [a, b, c] = [openShard(1), openShard(2), openShard(3)]
  a.write({ key: 'k', version: 9, stamp: 9, row: rowOf({ n: undefined }) })
  c.write({ key: 'k', version: 10, stamp: 10, row: rowOf({ tags: undefined }) })
  operate(b, 11, increment(1), add('y'))
  exchange(a, b)
  exchange(a, b, c)
  t.deepEqual(b.get('k'), { n: 1, tags: ['y'] })
})

test('an operation that found no room in the pending entry counts once', t => {
  const [a, b] = [openShard(1), openShard(2)]
  a.write(del('k', 10))
  const most = limits.maxClaimsPerEntry
  operate(b, 11, ...Array.from({ length: most }, (_, i) => add(`e${i}`)))
  operate(b, 12, increment(1), add('last'))
  exchange(a, b)
  const { n, tags } = a.get('k') ?? {}
  t.is(n, 1)
  t.is((tags as string[]).length, most + 1)
})

test('a reset that had seen an operation is timestamped after it, whatever its clock says', t => {
  const [a, b] = [openShard(1), openShard(2)]
  operate(b, 20, increment(1))
  exchange(a, b)
  t.is(a.newerVersionFor(del('k', 10)), 20, 'its writer dates it anew')
  a.write(del('k', 21))
  exchange(a, b)
  t.deepEqual([a.get('k'), b.get('k')], [undefined, undefined])
})

test('a removal that a reset comes late for takes back what it had seen, and nothing else', t => {
  const [a, b] = [openShard(1), openShard(2)]
  operate(a, 1, add('x'))
  exchange(a, b)
  a.write(del('k', 10))
  operate(b, 11, remove('x'))
  operate(a, 12, add('x'))
  exchange(a, b)
  t.deepEqual([a.get('k'), b.get('k')], [{ tags: ['x'] }, { tags: ['x'] }])
})

test('a removed element stays removed where an earlier delete comes late', t => {
  const [a, b, c] = [openShard(1), openShard(2), openShard(3)]
  a.write(del('k', 5))
  operate(c, 6, add('x'))
  exchange(b, c)
  operate(b, 7, remove('x'))
  exchange(a, b, c)
  t.deepEqual([a.get('k'), b.get('k'), c.get('k')], [undefined, undefined, undefined])
})

test('an earlier replacement that arrives late ends no sequenced field', t => {
  const [a, b] = [openShard(1), openShard(2)]
  a.write({ key: 'k', version: 10, stamp: 10, row: rowOf({ price: 1 }), clears: true })
  operate(b, 11, sequenced(7, 'price'), sequenced(7, 'stock'))
  exchange(a, b)
  t.deepEqual(a.get('k'), { price: 7, stock: 7 })
})

test('of many increments that one reset ends, a later one still ends those before it', t => {
  const [a, b, c] = [openShard(1), openShard(2), openShard(3)]
  for (let version = 11; version <= 15; version++) operate(b, version, increment(1))
  a.write(del('k', 10))
  exchange(a, b)
  t.deepEqual(b.get('k'), { n: 5 })
  // Timestamped between the increments, and received last.
  c.write(del('k', 13))
  exchange(a, b, c)
  t.deepEqual([a.get('k'), b.get('k')], [{ n: 3 }, { n: 3 }])
})

test("a delete that comes with a peer's whole state ends nothing with a later time", t => {
  const [a, b] = [openShard(1), openShard(2)]
  a.write({ key: 'other', version: 1, stamp: 1, row: rowOf({ price: 1 }) })
  a.write(del('other', 2))
  a.collect({ stable: a.stateVector, before: 5, forcedBefore: 0 })
  a.write(del('k', 10))
  operate(b, 11, increment(1))
  b.reset(a.encode(), a.horizon)
  t.deepEqual(b.get('k'), { n: 1 })
})

for (const first of ['the replica', 'the other one'] as const) {
  test(`a delete whose tombstone is gone ends nothing later, where ${first} learns first`, t => {
    const [a, b] = [openShard(1), openShard(2)]
    operate(a, 1, increment(100))
    a.write(del('k', 10))
    a.collect({ stable: a.stateVector, before: 15, forcedBefore: 0 })
    operate(a, 20, increment(5))
    operate(b, 9, increment(1000))
    operate(b, 21, increment(1))
    if (first === 'the other one') a.merge(b.encode())
    b.reset(a.encode(), a.horizon)
    exchange(a, b)
    t.deepEqual([a.get('k'), b.get('k')], [{ n: 6 }, { n: 6 }])
  })
}

test('a removal by a slow clock is ended by no reset that leaves the add', t => {
  const [a, b] = [openShard(1), openShard(2)]
  operate(a, 100, add('x'))
  const removal = (version: number): Write => ({
    key: 'k',
    version,
    stamp: version,
    row: NO_ROW,
    operations: [remove('x')],
    entered: { writer: 9, sequence: 1 }
  })
  t.is(a.newerVersionFor(removal(95)), 100)
  a.write(removal(101))
  b.write(del('k', 97))
  exchange(a, b)
  t.deepEqual([a.get('k'), b.get('k')], [undefined, undefined])
})

test('an element that was removed while an earlier delete was on its way stays removed', t => {
  const [a, b, c] = [openShard(1), openShard(2), openShard(3)]
  operate(a, 100, add('x'))
  exchange(a, b)
  c.write(del('k', 90))
  b.merge(c.encode())
  operate(b, 105, remove('x'))
  exchange(a, b, c)
  t.deepEqual([a.get('k'), b.get('k')], [undefined, undefined])
})

test('a sequenced value outlives the delete of an earlier event, even if that had seen it', t => {
  const [a, b] = [openShard(1), openShard(2)]
  operate(a, 100, sequenced(1))
  b.write(del('k', 90, 91))
  exchange(a, b)
  a.write(del('k', 95, 110))
  exchange(a, b)
  t.deepEqual([a.get('k'), b.get('k')], [{ n: 1 }, { n: 1 }])
  b.write(del('k', 101, 111))
  exchange(a, b)
  t.deepEqual([a.get('k'), b.get('k')], [undefined, undefined])
})

test('a delete is timestamped after a sequenced value that is hidden, too', t => {
  const [a, b] = [openShard(1), openShard(2)]
  operate(a, 100, sequenced(10))
  operate(b, 95, sequenced(20))
  exchange(a, b)
  t.is(b.newerVersionFor(del('k', 97)), 100)
})

test('the delete of an event leaves later adds alone, whether or not it had seen them', t => {
  const [a, b] = [openShard(1), openShard(2)]
  operate(a, 105, add('x'))
  exchange(a, b)
  a.write({ ...del('k', 101), stamp: 110 })
  operate(b, 108, add('y'))
  exchange(a, b)
  t.deepEqual([a.get('k'), b.get('k')], [{ tags: ['x', 'y'] }, { tags: ['x', 'y'] }])
  // An old event, written again.
  a.write({ ...del('k', 100), stamp: 120 })
  exchange(a, b)
  t.deepEqual([a.get('k'), b.get('k')], [{ tags: ['x', 'y'] }, { tags: ['x', 'y'] }])
})

test('an add that is called again with its id brings back nothing that was removed', t => {
  const entered = { writer: 7, sequence: 9 }
  const call = (shard: TestShard, version: number): unknown =>
    shard.write({
      key: 'k',
      version,
      stamp: version,
      row: NO_ROW,
      operations: [add('x')],
      entered
    })
  const [a, b] = [openShard(1), openShard(2)]
  call(a, 100)
  operate(a, 150, remove('x'))
  call(a, 200)
  t.is(a.get('k'), undefined)
  call(b, 300) // which has not seen the removal
  exchange(a, b)
  for (const shard of [a, b]) {
    shard.collect({ stable: a.stateVector, before: 1000, forcedBefore: 0 })
    t.is(shard.get('k'), undefined)
    t.false(finish(shard.hasTombstones(1000)), 'nothing is left to be dropped')
  }
})

test('a smaller sequence number counts after a resync brings a delete (SPEC E18)', t => {
  const [a, b] = [openShard(1), openShard(2)]
  operate(b, 1, sequenced(8))
  exchange(a, b)
  a.write(del('k', 10))
  a.collect({ stable: a.stateVector, before: 15, forcedBefore: 0 })
  operate(b, 20, sequenced(3))
  b.reset(a.encode(), a.horizon)
  exchange(a, b)
  t.deepEqual([a.get('k'), b.get('k')], [{ n: 3 }, { n: 3 }])
})

for (const stamp of [10, 25]) {
  test(`a sequenced value outlives a purged older delete written at ${stamp} (SPEC E18)`, t => {
    const [a, b] = [openShard(1), openShard(2)]
    operate(b, 20, sequenced(1))
    a.merge(b.encode())
    a.write({ ...del('k', 10), stamp })
    a.collect({ stable: a.stateVector, before: 30, forcedBefore: 0 })
    b.reset(a.encode(), a.horizon)
    exchange(a, b)
    t.deepEqual([a.get('k'), b.get('k')], [{ n: 1 }, { n: 1 }])
  })
}

test('the compacted tombstone of another name makes no increment count twice (SPEC E15)', t => {
  const [a, b, other] = [openShard(1), openShard(2), openShard(3)]
  other.write(del('k', 10))
  other.collect({ stable: other.stateVector, before: 15, forcedBefore: 0 })
  operate(b, 20, increment(1))
  a.merge(b.encode())
  b.reset(a.encode(), { ...a.horizon, archive: other.horizon.archive })
  t.deepEqual(b.get('k'), { n: 1 })
})

test('a repeated delete below a purged one ends no later increment (SPEC E18)', t => {
  const [a, b] = [openShard(1), openShard(2)]
  a.write(del('k', 5))
  exchange(a, b)
  a.write(del('k', 10))
  a.collect({ stable: a.stateVector, before: 15, forcedBefore: 0 })
  operate(b, 20, increment(7))
  b.write({ ...del('k', 5), stamp: 25 })
  b.reset(a.encode(), a.horizon)
  exchange(a, b)
  t.deepEqual([a.get('k'), b.get('k')], [{ n: 7 }, { n: 7 }])
})

test('the purge of a counter spares a put that came after a delete of the future (SPEC E3)', t => {
  const [a, b, c] = [openShard(1), openShard(2), openShard(3)]
  operate(b, 1, increment(5))
  a.write({ ...del('k', 100), stamp: 10 })
  c.write({ key: 'k', version: 100, stamp: 20, row: rowOf({ n: 6 }) })
  a.collect({ stable: a.stateVector, before: 200, forcedBefore: 0 })
  a.merge(b.encode())
  a.merge(c.encode())
  t.deepEqual(a.get('k'), { n: 6 })
})
