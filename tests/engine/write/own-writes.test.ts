/** The writes that a shard makes itself where fields have expired. */
import test from 'ava'
import { limits, limitsWith } from '../../../engine/limits.js'
import { rowOf } from '../../../engine/row/row.js'
import { unsetting } from '../../../engine/write/write.js'
import { dump, openShardWithClock, put, replace } from '../shards.js'

const EXPIRING = { ...put('k', 10, { a: 1 }), expires: 20 }

// The tombstone was timestamped by the expiry, and took the field from what was written between.
test('an event of equal time, written later, is not ended by the expiry (SPEC E23)', t => {
  let now = 10
  const [a, b] = [1, 2].map(incarnation => openShardWithClock(incarnation, () => now))
  if (a === undefined || b === undefined) return t.fail()
  a.write(EXPIRING)
  b.write(put('k', 10, { a: 2 }, 15))
  now = 20
  t.is(a.expire(), 1)
  t.is(a.get('k'), undefined)
  a.merge(b.encode())
  b.merge(a.encode())
  for (const shard of [a, b]) t.deepEqual(shard.get('k'), { a: 2 })
  return undefined
})

test('the tombstone of an expiry is as old as the expiry, and unset once', t => {
  let now = 10
  const shard = openShardWithClock(1, () => now)
  shard.write(EXPIRING)
  now = 20
  t.is(shard.expire(), 1)
  t.is(shard.expire(), 0)
  shard.flush()
  const stable = shard.known
  now = 19 // a clock that is put right
  t.is(shard.collect({ stable, before: 20, forcedBefore: 0 }), 0)
  t.is(shard.collect({ stable, before: 21, forcedBefore: 0 }), 1)
})

test('a tombstone whose entry would have expired later is as old as its write', t => {
  const shard = openShardWithClock(1, () => 30)
  shard.write({ key: 'k', version: 10, stamp: 10, row: rowOf({ a: undefined }), expires: 1e12 })
  shard.flush()
  t.is(shard.collect({ stable: shard.known, before: 11, forcedBefore: 0 }), 1)
})

test('what follows from the first and the last write time can be read (SPEC E6)', t => {
  const shard = openShardWithClock(1, () => 100)
  shard.write(replace('first', 0, { n: 1 }, 0))
  shard.write({ ...put('last', 10, { n: 1 }, Number.MAX_SAFE_INTEGER), expires: 50 })
  t.is(shard.expire(), 1)
  const other = openShardWithClock(2, () => 100)
  t.is(other.merge(shard.encode()).outcome, 'merged')
  t.deepEqual(dump(other), dump(shard))
})

// The flush emptied an entry that was due, and an unset of no field had the form of a delete.
test('a sweep that fills the buffer beside a retry ends only what expired (SPEC E23)', t => {
  let now = 10
  const filling = limitsWith({ maxExpiredPerSweep: limits.maxPendingEntries })
  const shard = openShardWithClock(1, () => now, filling)
  shard.write(put('k', 5, { lasting: 1 }))
  for (let i = 1; i < limits.maxPendingEntries; i++) shard.write({ ...EXPIRING, key: `k${i}` })
  shard.write(EXPIRING)
  shard.flush()
  now = 20
  shard.write(EXPIRING, true)
  shard.expire()
  t.deepEqual(shard.get('k'), { lasting: 1 })
  t.is(shard.expire(), 0)
  t.throws(() => unsetting([]), { instanceOf: TypeError })
})
