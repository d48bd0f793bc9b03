/** The bound of a record, with bounds that a test reaches. */
import test from 'ava'
import type { Operation } from '../../../engine/fields/registry.js'
import { limits } from '../../../engine/limits.js'
import { NO_ROW } from '../../../engine/row/row.js'
import { unsetting, type Write } from '../../../engine/write/write.js'
import { openShardWithClock, put, replace } from '../shards.js'

const REFUSED = { code: 'LIMIT_EXCEEDED', message: /record "k" would have more than 10000 bytes/ }
const text = 'x'.repeat(3000)
const open = (incarnation: number) =>
  openShardWithClock(incarnation, () => 0, { ...limits, maxRecordBytes: 10_000 })

function filled (incarnation: number) {
  const shard = open(incarnation)
  for (const n of [1, 2, 3]) shard.write(put('k', n, { [`${incarnation} ${n}`]: text }))
  return shard
}

test('a full record takes no further field, and nothing changes (SPEC B7)', t => {
  const shard = filled(1)
  const before = shard.encode()
  t.throws(() => shard.write(put('k', 4, { more: text })), REFUSED)
  t.deepEqual(shard.encode(), before)
})

test('a record that a merge has overfilled is overwritten, and made smaller (SPEC B7)', t => {
  const shard = filled(1)
  t.like(shard.merge(filled(2).encode()), { outcome: 'merged' })
  t.true(shard.write(put('k', 4, { '1 1': 'y'.repeat(text.length) })))
  t.throws(() => shard.write(put('k', 5, { '1 1': `${text}y` })), REFUSED)
  t.true(shard.write({ key: 'k', version: 6, stamp: 6, row: unsetting(['2 1']) }))
  t.true(shard.write(replace('k', 7, { text })))
})

test('a set grows to the bound, and again after a removal (SPEC B7)', t => {
  const shard = open(1)
  let version = 0
  const use = (kind: 'add' | 'remove', n: number): void => {
    const operations: Write['operations'] = [{ kind, field: 's', element: `${n}`.padEnd(75) }]
    shard.write({ key: 'k', version: ++version, stamp: version, row: NO_ROW, operations })
    shard.flush()
  }
  for (let n = 0; n < 100; n++) use('add', n)
  t.throws(() => use('add', 100), REFUSED)
  t.notThrows(() => use('add', 5), 'it has that element')
  for (const n of [0, 1]) use('remove', n)
  t.notThrows(() => use('add', 100))
})

test('a field that loses makes no room for another (SPEC B7)', t => {
  t.throws(() => filled(1).write(put('k', 2, { '1 3': 0, more: text.slice(500) })), REFUSED)
})

test('the names of tombstones and of sets fill a record too (SPEC B7)', t => {
  const unset = (field: string) => ({ row: unsetting([field]) })
  const add = (field: string) =>
    ({ row: NO_ROW, operations: [{ kind: 'add', field, element: 1 }] }) as const
  for (const bodyOf of [unset, add]) {
    const shard = open(1)
    t.throws(() => {
      for (let n = 1; n <= 50; n++) {
        shard.write({ key: 'k', version: n, stamp: n, ...bodyOf(`${n}`.padEnd(100)) })
        shard.flush()
      }
    }, REFUSED)
  }
})

test('a full record takes operations that make it no larger (SPEC B7)', t => {
  const shard = filled(1)
  let version = 10
  const operate = (...operations: Operation[]): boolean =>
    shard.write({ key: 'k', version: ++version, stamp: version, row: NO_ROW, operations })
  operate({ kind: 'increment', field: 'n', by: 1 })
  shard.merge(filled(2).encode())
  t.true(operate({ kind: 'increment', field: 'n', by: 1 }))
  t.throws(() => operate({ kind: 'increment', field: 'other', by: 1 }), REFUSED)
  t.true(shard.write({ key: 'k', version: 99, stamp: 99, row: unsetting(['n']) }))
})

test('a full record takes writes that lose, and old unsets of its fields (SPEC B7)', t => {
  const shard = filled(1)
  const operations = [{ kind: 'add', field: 's', element: 1 }] as const
  shard.write({ key: 'k', version: 10, stamp: 10, row: NO_ROW, operations })
  shard.merge(filled(2).encode())
  t.false(shard.write(put('k', 1, { '1 3': `${text}y` })))
  t.notThrows(() => shard.write(put('k', 3, { '1 3': text })), 'a copy')
  t.false(shard.write({ key: 'k', version: 1, stamp: 20, row: unsetting(['1 3']) }))
  shard.write({ key: 'k', version: 11, stamp: 22, row: unsetting(['s']) })
  t.is(shard.get('k')?.['s'], undefined)
})
