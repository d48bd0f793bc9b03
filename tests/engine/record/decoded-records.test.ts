import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'
import { openShard, openShardWithClock, put, type TestShard } from '../shards.js'

const increment = (key: string, version: number) => ({
  key,
  version,
  stamp: version,
  row: NO_ROW,
  operations: [{ kind: 'increment', field: 'n', by: 1 }] as const
})

/** Whether the record was kept since it was last read: a reader then gets the same object. */
const isKept = (shard: TestShard, key: string, read: unknown): boolean => shard.get(key) === read

test('a record that is read again is not decoded again', t => {
  const shard = openShard(1)
  shard.write(put('a', 1, { x: 1 }))
  t.true(isKept(shard, 'a', shard.get('a')))
  const read = shard.get('a')
  shard.flush()
  t.true(isKept(shard, 'a', read))
})

test('of the records that were read only as many are kept decoded as are allowed', t => {
  const shard = openShardWithClock(1, () => 0, limitsWith({ maxDecodedRecords: 3 }))
  const keys = ['a', 'b', 'c', 'd']
  for (const key of keys) shard.write(put(key, 1, { x: key }))
  const read = keys.map(key => shard.get(key))
  t.deepEqual(
    [3, 2, 1].map(i => isKept(shard, keys[i] as string, read[i])),
    [true, true, true],
    'the last three'
  )
  t.false(isKept(shard, 'a', read[0]))
  t.deepEqual(keys.map(key => shard.get(key)), keys.map(x => ({ x })))
})

test('a record with more bytes than are kept is decoded for each reader', t => {
  const shard = openShardWithClock(1, () => 0, limitsWith({ maxDecodedBytes: 4 }))
  shard.write(put('small', 1, { x: 1 }))
  shard.write(put('large', 1, { x: 'large' }))
  t.true(isKept(shard, 'small', shard.get('small')))
  t.false(isKept(shard, 'large', shard.get('large')))
})

test('a record that changes all the time takes no place from others', t => {
  const shard = openShardWithClock(1, () => 0, limitsWith({ maxDecodedRecords: 3 }))
  for (const key of ['hot', 'calm']) shard.write(put(key, 1, { x: 1 }))
  const read = shard.get('calm')
  for (let version = 2; version < 10; version++) {
    shard.write(put('hot', version, { x: version }))
    t.is(shard.get('hot')?.['x'], version)
  }
  t.true(isKept(shard, 'calm', read))
})

test('a record with nested values is decoded for each reader', t => {
  const shard = openShard(1)
  for (const x of [[1], {}, Uint8Array.of(1)]) {
    shard.write(put('a', 1, { x }))
    t.false(isKept(shard, 'a', shard.get('a')))
  }
})

test('no reader gets the fields of before, whatever changed the record', t => {
  const [shard, other] = [openShard(1), openShard(2)]
  const reads = (): unknown => {
    shard.get('a')
    return shard.get('a')
  }
  shard.write(put('a', 1, { x: 1, y: 1 }))
  t.deepEqual(reads(), { x: 1, y: 1 })
  shard.write(put('a', 3, { x: 3 }))
  t.deepEqual(reads(), { x: 3, y: 1 }, 'a part of it was written')
  other.write(put('a', 2, { y: 2 }))
  shard.merge(other.encode())
  t.deepEqual(reads(), { x: 3, y: 2 }, 'an older write came')
  shard.write(put('a', 4, { x: 4, y: 4 }))
  t.deepEqual(reads(), { x: 4, y: 4 }, 'all of it was written')
  shard.write(increment('a', 5))
  t.deepEqual(reads(), { x: 4, y: 4, n: 1 }, 'a counter came')
  shard.write({ key: 'a', version: 6, stamp: 6, row: NO_ROW })
  t.is(reads(), undefined, 'it was deleted')
  shard.write(put('a', 7, { z: 7 }))
  t.deepEqual(reads(), { z: 7 })
})

test('a field that expires is not kept with its record', t => {
  let now = 0
  const shard = openShardWithClock(1, () => now)
  shard.write({ ...put('a', 1, { x: 1 }), expires: 10 })
  t.deepEqual(shard.get('a'), { x: 1 })
  now = 10
  t.is(shard.get('a'), undefined)
})

test('a record of several feeds is kept decoded until any of its entries changes', t => {
  const shard = openShard(1)
  const expected = {}
  const writes = [[10, { a: 1 }], [20, { b: 1 }], [5, { c: 1 }], [15, { a: 2 }], [30, { c: 2 }], [
    40,
    { c: 3 }
  ], [50, { a: 3, d: 1 }]] as const
  for (const [version, fields] of writes) {
    shard.write(put('k', version, fields))
    t.deepEqual(shard.get('k'), Object.assign(expected, fields))
    t.true(isKept(shard, 'k', shard.get('k')))
  }
})

test('a reset that takes a field from an earlier entry outdates the decoded record', t => {
  const [peer, shard] = [openShard(1), openShard(2)]
  peer.write(put('k', 1, { a: 1, b: 1 }))
  peer.write(put('k', 2, { c: 1 }))
  shard.merge(peer.encode())
  t.deepEqual(shard.get('k'), { a: 1, b: 1, c: 1 })
  peer.write({ key: 'k', version: 3, stamp: 3, row: rowOf({ a: undefined }) })
  t.is(peer.collect({ stable: peer.known, before: Infinity, forcedBefore: 0 }), 1)
  shard.reset(peer.encode(), peer.floor)
  t.deepEqual(shard.get('k'), { b: 1, c: 1 })
})
