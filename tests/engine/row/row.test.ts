import test from 'ava'
import { limits, limitsWith } from '../../../engine/limits.js'
import { READS_BEFORE_CONSTRUCTOR } from '../../../engine/row/shape.js'
import { checkedRow, fieldsIn, filterRow, NO_ROW, rowOf } from '../../../engine/row/row.js'

const FIELDS = { price: 2.5, tags: ['a', { b: null }], gone: undefined, name: 'Lampe für außen' }

test('a row reads back as the fields that it was made of', t => {
  t.deepEqual(fieldsIn(rowOf(FIELDS)), FIELDS)
  t.deepEqual(fieldsIn(filterRow(rowOf(FIELDS), name => name !== 'tags')), {
    price: 2.5,
    gone: undefined,
    name: 'Lampe für außen'
  })
})

test('there is one row without fields', t => {
  t.is(rowOf({}), NO_ROW)
  t.is(filterRow(rowOf(FIELDS), () => false), NO_ROW)
})

test('a shape that is read often gives the same records, whatever its names (SPEC E14)', t => {
  const names = ['": process.exit(), "', '\\', '\u2028', '*/', 'values', 'constructor', '7', 'ü']
  const fields = Object.fromEntries(names.map((name, i) => [name, i % 2 === 0 ? [i] : name]))
  for (const each of [fields, FIELDS]) {
    const row = rowOf(each)
    for (let i = 0; i < READS_BEFORE_CONSTRUCTOR; i++) fieldsIn(row)
    t.is(row.shape.construct !== undefined, each === fields)
    t.deepEqual(fieldsIn(row), each)
  }
})

test('a record is checked by itself, whichever came before it or within it (SPEC E14)', t => {
  const nested = {
    a: 1,
    get b () {
      return checkedRow({ other: 1 }, limits).bytes.length
    }
  }
  const records = [{ a: 1, b: 2 }, { a: 1 }, { b: 1, a: 2 }, { a: 1, b: 2, long: 3 }, nested]
  for (const before of records) {
    for (const fields of records) {
      checkedRow(before, limits)
      t.deepEqual(fieldsIn(checkedRow(fields, limits)), { ...fields })
    }
  }
  checkedRow({ long: 1 }, limits)
  t.throws(() => checkedRow({ long: 1 }, limitsWith({ maxFieldNameBytes: 3 })), {
    code: 'LIMIT_EXCEEDED'
  })
})

test('rows of one wide shape share what is left of it, but for the first that is cut', t => {
  const fields = Object.fromEntries(Array.from({ length: 40 }, (_, i) => [`wide${i}`, i]))
  const [first, second, third] = [1, 2, 3].map(() => filterRow(rowOf(fields), it => it !== 'wide7'))
  t.is(second?.shape, third?.shape)
  t.is(first?.shape.text, second?.shape.text)
  t.is(first?.bytes, second?.bytes)
})
