/** Increments with ids, which their program may repeat, on shards that write apart and merge. */
import test from 'ava'
import { VERSION_UNITS_PER_MS } from '../../../engine/base/hlc.js'
import { CounterFullError } from '../../../engine/errors.js'
import { limitsWith } from '../../../engine/limits.js'
import { enteredAs, type Write } from '../../../engine/write/write.js'
import { openShardWithClock, type TestShard } from '../shards.js'
import { NO_ROW } from '../../../engine/row/row.js'

const limits = { ...limitsWith({ maxIdsPerCounter: 3 }), idMemoryMs: 10 }
const MEMORY = 10 * VERSION_UNITS_PER_MS

let version = 1000
function count (shard: TestShard, by: number, id?: string): boolean {
  const stamp = ++version
  const write: Write = { key: 'k', version: stamp, stamp, row: NO_ROW }
  return id === undefined
    ? shard.write({ ...write, operations: [{ kind: 'increment', field: 'n', by }] })
    : shard.write({
      ...write,
      entered: enteredAs(id),
      operations: [{ kind: 'increment', field: 'n', by, once: true }]
    })
}

function exchange (...shards: readonly TestShard[]): void {
  for (const to of shards) for (const from of shards) to.merge(from.encode(to.stateVector))
}

/** All read one clock, which begins at 0. */
let now = 0
function open (incarnation: number): TestShard {
  now = 0
  return openShardWithClock(incarnation, () => now, limits)
}

test('of all increments with one id one counts, whichever owners took them (SPEC E9, E15)', t => {
  const [a, b, c] = [open(1), open(2), open(3)]
  for (const shard of [a, b, a]) {
    count(shard, 5, 'order 17')
    shard.flush()
    count(shard, 5, 'order 17')
  }
  count(a, 1)
  count(b, 2, 'order 18')
  t.deepEqual(a.get('k'), { n: 6 })
  exchange(a, b, c)
  for (const shard of [a, b, c]) t.deepEqual(shard.get('k'), { n: 8 })
  t.deepEqual(a.encode(), b.encode())
  count(c, 5, 'order 17')
  t.deepEqual(c.get('k'), { n: 8 }, 'and later too')
})

test('ids that are old are forgotten, and what they counted stays (SPEC E15)', t => {
  const [a, b] = [open(1), open(2)]
  count(a, 5, 'both')
  count(b, 5, 'both')
  count(a, 1, 'a')
  count(b, 2, 'b')
  exchange(a, b)
  const expected = (): void => {
    for (const shard of [a, b]) t.deepEqual(shard.get('k'), { n: total })
    t.deepEqual(a.encode(), b.encode())
  }
  let total = 8
  expected()
  // Each of them drops its copy, or adds it up, once it knows what the other one did.
  for (let round = 0; round < 4; round++) {
    now += MEMORY
    for (const shard of [a, b]) {
      count(shard, 10)
      total += 10
      exchange(a, b)
      expected()
    }
  }
  t.is(a.liveEntries, 2, 'one total for each writer is left')
})

test('a counter that remembers too many ids takes no more until they are old (SPEC B2)', t => {
  const a = open(1)
  for (const id of ['1', '2', '3']) count(a, 1, id)
  a.flush()
  const before = a.encode()
  t.throws(() => count(a, 1, '4'), {
    instanceOf: CounterFullError,
    message: /counter n already remembers/
  })
  t.deepEqual(a.encode(), before)
  count(a, 1, '3')
  t.deepEqual(a.get('k'), { n: 3 }, 'one that it knows needs no room')
  count(a, 1)
  now += MEMORY
  count(a, 1, '4')
  t.deepEqual(a.get('k'), { n: 5 })
})

test('a reset ends increments with ids as it ends others (SPEC E18)', t => {
  const [a, b] = [open(1), open(2)]
  count(a, 5, 'x')
  count(b, 3, 'y')
  exchange(a, b)
  const reset = ++version
  a.write({ key: 'k', version: reset, stamp: reset, row: NO_ROW })
  exchange(a, b)
  t.is(b.get('k'), undefined)
  count(b, 1, 'z')
  exchange(a, b)
  t.deepEqual(a.get('k'), { n: 1 })
})

test('of many increments with ids in one entry each is added up once (SPEC E15)', t => {
  const roomy = { ...limitsWith({}), idMemoryMs: 10 }
  now = 0
  const [a, b] = [1, 2].map(id => openShardWithClock(id, () => now, roomy)) as [
    TestShard,
    TestShard
  ]
  for (let i = 0; i < 100; i++) count(a, 1, `call ${i}`)
  a.flush()
  for (let round = 0; round < 3; round++) {
    now += MEMORY
    count(a, 1)
    exchange(a, b)
    for (const shard of [a, b]) t.deepEqual(shard.get('k'), { n: 101 + round })
  }
})

test('increments that an owner which is gone took too leave room for others', t => {
  const [gone, a] = [open(1), open(2)]
  for (const id of ['x', 'y', 'z']) {
    for (const shard of [gone, a]) {
      count(shard, 1, id)
      shard.flush()
    }
  }
  exchange(gone, a)
  now += MEMORY
  for (const id of ['p', 'q', 'r']) t.true(count(a, 1, id))
  t.throws(() => count(a, 1, 's'), { instanceOf: CounterFullError })
  t.deepEqual(a.get('k'), { n: 6 })
})

test('an increment with an id is refused where the sum would leave the safe integers', t => {
  const a = open(1)
  for (let i = 0; i < 2; i++) count(a, Number.MAX_SAFE_INTEGER - 1, 'most') // repeated, it is one
  t.throws(() => count(a, 5, 'more'), { code: 'LIMIT_EXCEEDED' })
  t.true(count(a, -5, 'less'))
  now += MEMORY
  count(a, 1)
  t.deepEqual(a.get('k'), { n: Number.MAX_SAFE_INTEGER - 5 })
})

test('a sum stays within the safe integers, whatever increments with ids would take from it', t => {
  const a = open(1)
  count(a, Number.MAX_SAFE_INTEGER)
  count(a, -Number.MAX_SAFE_INTEGER, 'back')
  t.throws(() => count(a, 10), { code: 'LIMIT_EXCEEDED' })
  t.deepEqual(a.get('k'), { n: 0 })
})
