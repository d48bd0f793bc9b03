/** Writes with consequences: resets of events, copies, and calls that are repeated. */
import test from 'ava'
import { VERSION_UNITS_PER_MS } from '../../../engine/base/hlc.js'
import { KindError } from '../../../engine/errors.js'
import type { Operation } from '../../../engine/fields/registry.js'
import { writeIdentityOf, type WriteIdentity, type Write } from '../../../engine/write/write.js'
import { forgetIntoSketch } from '../legacy-horizons.js'
import { del, dump, openShard, openShardWithClock, put, type TestShard } from '../shards.js'
import { NO_ROW, rowOf, type EntryFields } from '../../../engine/row/row.js'

const MINUTE = 60_000 * VERSION_UNITS_PER_MS

const add = (element: string): Operation => ({ kind: 'add', field: 'tags', element })
const remove = (element: string): Operation => ({ kind: 'remove', field: 'tags', element })
const increment = (by: number): Operation => ({ kind: 'increment', field: 'n', by })

const sequenced: Operation = { kind: 'sequenced', field: 'n', sequence: 5, value: 'v' }

function operation (version: number, what: Operation, entered?: WriteIdentity): Write {
  return {
    key: 'k',
    version,
    stamp: version,
    row: NO_ROW,
    operations: [what],
    ...entered === undefined ? {} : { entered }
  }
}

/** The write of an event that is older than what the shard has. */
const eventOf = (version: number, stamp: number, fields: EntryFields): Write => ({
  key: 'k',
  version,
  stamp,
  row: rowOf(fields)
})

function exchange (...shards: readonly TestShard[]): void {
  for (let round = 0; round < 2; round++) {
    for (const to of shards) for (const from of shards) to.merge(from.encode(to.stateVector))
  }
}

test('a value that a set refuses changes nothing, whatever its time is (SPEC E19)', t => {
  for (const forgets of [false, true]) {
    const shard = openShardWithClock(1, () => 0)
    shard.write(operation(50, add('early')))
    shard.write(operation(150, add('late')))
    shard.write(operation(150, increment(1)))
    const before = dump(shard)
    for (
      const write of [put('k', 200, { tags: 'text' }), eventOf(100, 200, { tags: 'text' }),
        eventOf(100, 200, { n: 1, tags: undefined })]
    ) {
      t.throws(() => shard.write(write), { instanceOf: KindError })
      t.deepEqual(dump(shard), before)
    }
    // Older than tombstones that were dropped: such a write is taken in parts.
    for (const key of ['a', 'b', 'c']) shard.write(del(key, 300))
    shard.collect({ stable: shard.stateVector, before: 1000, forcedBefore: 0 })
    if (forgets) forgetIntoSketch(shard)
    t.throws(() => shard.write(eventOf(100, 400, { a: 1, b: 2, tags: 'text' })))
    t.deepEqual(dump(shard), before)
  }
})

test('a removal takes back an add of its process that comes later (SPEC E16)', t => {
  const entered = (sequence: number): WriteIdentity => ({ writer: 9, sequence })
  const removal = { ...remove('x'), follows: true } as Operation
  const [a, b] = [openShardWithClock(1, () => 100), openShardWithClock(2, () => 100)]
  a.write(operation(10, add('x'), entered(1)))
  t.false(b.write(operation(11, remove('x'), entered(2))), 'there is nothing to remove')
  t.is(b.liveEntries, 0)
  t.true(b.write(operation(12, removal, entered(3))))
  exchange(a, b)
  for (const shard of [a, b]) t.is(shard.get('k'), undefined)
  a.write(operation(13, add('x'), entered(4)))
  exchange(a, b)
  for (const shard of [a, b]) t.deepEqual(shard.get('k'), { tags: ['x'] })
})

test('an id is remembered for as long as its removal may still be anywhere (SPEC E9)', t => {
  let minute = 1
  const open = (incarnation: number): TestShard =>
    openShardWithClock(incarnation, () => minute * MINUTE)
  const [a, b] = [open(1), open(2)]
  const call = (shard: TestShard): unknown =>
    shard.write(operation(minute * MINUTE, add('x'), writeIdentityOf('message 17')))
  const collect = (shard: TestShard): number =>
    shard.collect({ stable: shard.stateVector, before: minute * MINUTE, forcedBefore: 0 })
  call(a)
  minute = 2
  a.write(operation(minute * MINUTE, remove('x')))
  exchange(a, b)
  minute = 11
  t.is(collect(a), 0)
  call(a)
  exchange(a, b)
  t.deepEqual([a.get('k'), b.get('k')], [undefined, undefined])
  // Only one of them has dropped the removal when the call is repeated there.
  minute = 30
  t.is(collect(a), 1)
  call(a)
  exchange(a, b)
  t.deepEqual([a.get('k'), b.get('k')], [{ tags: ['x'] }, { tags: ['x'] }])
  t.deepEqual(a.encode(), b.encode())
})

test('an add with an id that was long on its way is restamped, by a slow clock too', t => {
  let minute = 1
  const shard = openShardWithClock(1, () => minute * MINUTE)
  shard.write(operation(minute * MINUTE, add('y')))
  shard.write(operation(minute * MINUTE + 1, remove('y')))
  minute = 30
  shard.collect({ stable: shard.stateVector, before: minute * MINUTE, forcedBefore: 0 })
  const call = (version: number): Write =>
    operation(version, add('x'), writeIdentityOf('message 17'))
  t.is(shard.newerVersionFor(call(minute * MINUTE)), 0)
  const above = shard.newerVersionFor(call(25 * MINUTE))
  t.true(above > 25 * MINUTE)
  t.is(shard.newerVersionFor(call(above + 1)), 0)
})

test('an older unset leaves a sequenced value, in however many updates it comes', t => {
  for (const isOneUpdate of [false, true]) {
    const [a, b, c] = [openShard(1), openShard(2), openShard(3)]
    b.write(del('k', 100))
    a.write(operation(150, sequenced))
    c.merge(a.encode())
    c.write(eventOf(120, 200, { n: undefined }))
    if (isOneUpdate) {
      b.merge(c.encode())
      a.merge(b.encode(a.stateVector))
    }
    exchange(a, b, c)
    for (const shard of [a, b, c]) t.deepEqual(shard.get('k'), { n: 'v' })
  }
})

test('an add of the very time of an event outlives its reset', t => {
  const shard = openShard(1)
  shard.write(operation(100, add('x')))
  shard.write(eventOf(100, 200, {}))
  t.deepEqual(shard.get('k'), { tags: ['x'] })
})

test('a copy of an operation that a reset has ended is not taken (SPEC E18)', t => {
  const raise = { kind: 'max', field: 'n', value: 5 } as const
  for (const what of [increment(5), add('x'), raise, sequenced]) {
    const [a, b] = [openShard(1), openShard(2)]
    const copied = operation(150, what)
    a.write(copied)
    a.write(eventOf(200, 200, {}))
    exchange(a, b)
    t.is(b.newerVersionFor(copied), 200, what.kind)
    b.write(copied)
    exchange(a, b)
    t.deepEqual([a.get('k'), b.get('k')], [undefined, undefined], what.kind)
  }
})

test('a copy of a removal takes back no add that came after it (SPEC E9)', t => {
  const [a, b] = [openShard(1), openShard(2)]
  const by = (sequence: number): WriteIdentity => ({ writer: 7, sequence })
  const removal = operation(110, remove('x'), by(2))
  a.write(operation(100, add('x'), by(1)))
  a.write(removal)
  a.write(operation(200, add('x'), by(3)))
  exchange(a, b)
  t.is(b.newerVersionFor(removal), 0, 'its own process added it again')
  t.false(b.write(removal))
  a.write(operation(210, add('x'), { writer: 8, sequence: 1 }))
  exchange(a, b)
  t.is(b.newerVersionFor(removal), 210, 'another process added it')
  t.false(b.write(removal), 'taken as it is')
  t.deepEqual(b.get('k'), { tags: ['x'] })
  b.write(operation(211, remove('x'), by(2)))
  t.deepEqual(b.get('k'), { tags: ['x'] }, 'restamped it leaves what its own process added later')
})

/** Takes a write that its writer waits for: it is restamped where it has to be. */
function enter (shard: TestShard, write: Write): Write {
  const above = shard.newerVersionFor(write)
  if (above > 0) return enter(shard, { ...write, version: above + 1, stamp: above + 1 })
  shard.write(write)
  return write
}

test('a late copy of a removal that is timestamped ahead takes back no later add (SPEC E9)', t => {
  const [right, fast] = [7, 8]
  const at = [0, 1, 2]
  const cases = [undefined, right, fast].flatMap(adder =>
    ['heard', 'not heard', 'reset', 'collected'].flatMap(between =>
      at.flatMap(added => at.map(copied => ({ adder, between, added, copied })))
    )
  )
  for (const { adder, between, added, copied } of cases) {
    const shards = at.map(i => openShard(i + 1))
    const [first] = shards as [TestShard]
    if (adder !== undefined) enter(first, operation(100, add('x'), { writer: adder, sequence: 1 }))
    const removal = enter(first, operation(160, remove('x'), { writer: fast, sequence: 2 }))
    if (between === 'reset') enter(first, del('k', 112))
    if (between !== 'not heard') exchange(...shards)
    if (between === 'collected') {
      for (const shard of shards) {
        shard.collect({ stable: shard.stateVector, before: Infinity, forcedBefore: 0 })
      }
    }
    enter(shards[added] as TestShard, operation(120, add('x'), { writer: right, sequence: 3 }))
    exchange(...shards)
    const late = shards[copied] as TestShard
    if (late.newerVersionFor(removal) === 0) late.write(removal)
    exchange(...shards)
    t.deepEqual(shards.map(dump), shards.map(() => ({ k: { tags: ['x'] } })))
  }
})
