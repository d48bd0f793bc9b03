import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'
import { decodeRecords, decodeRows, encodeChanges,
  encodeRows } from '../../../pubsub/protocol/codecs.js'

const RECORDS = [
  { key: 'a', row: rowOf({ price: 1.5, tags: ['x'] }), version: 1_700_000_000_000_000 },
  { key: 'ü', row: rowOf({ price: -2, tags: [] }), version: 1_600_000_000_000_000 },
  { key: 'b', row: rowOf({ stock: null }), version: 0 }
]

test('records arrive with their keys, fields and versions', t => {
  t.deepEqual(decodeRecords(encodeChanges(RECORDS), 3, limits), [
    { key: 'a', fields: { price: 1.5, tags: ['x'] }, version: 1_700_000_000_000_000 },
    { key: 'ü', fields: { price: -2, tags: [] }, version: 1_600_000_000_000_000 },
    { key: 'b', fields: { stock: null }, version: 0 }
  ])
  t.deepEqual(decodeRecords(encodeChanges([]), 1, limits), [])
})

test('a key without a record is undefined among those that have one', t => {
  const bytes = encodeRows([rowOf({ price: 1 }), NO_ROW, rowOf({ price: 2 })])
  const [first, none, last] = decodeRows(bytes, 3, limits)
  t.deepEqual([first, none, last], [{ price: 1 }, undefined, { price: 2 }])
  t.true(Object.isFrozen(first))
})

test('an answer that no replica could have sent is refused', t => {
  const refused = { code: 'ENVELOPE_REFUSED', message: /cannot be read/ }
  const rows = encodeRows([rowOf({ price: 1 })])
  t.throws(() => decodeRows(encodeRows([]), 1, limits), refused, 'no record at all')
  t.throws(() => decodeRows(encodeRows([NO_ROW, NO_ROW]), 1, limits), refused, 'too many')
  t.throws(() => decodeRows(encodeRows([rowOf({ price: undefined })]), 1, limits), refused)
  t.throws(() => decodeRows(Uint8Array.of(...rows, 0), 1, limits), refused, 'too long')
  const records = encodeChanges(RECORDS)
  for (let end = 0; end < rows.length; end++) {
    t.throws(() => decodeRows(rows.subarray(0, end), 3, limits), refused)
  }
  for (let end = 0; end < records.length; end++) {
    t.throws(() => decodeRecords(records.subarray(0, end), 3, limits), refused)
  }
  t.throws(() => decodeRecords(rows, 1, limits), refused, 'rows alone')
  t.throws(
    () => decodeRecords(encodeChanges([{ ...RECORDS[0]!, row: NO_ROW }]), 1, limits),
    refused
  )
})
