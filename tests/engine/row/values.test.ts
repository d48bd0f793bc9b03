/** Values in a row: read back by the row reader, and by the general CBOR decoder. */
import { isDeepStrictEqual } from 'node:util'
import test from 'ava'
import { decodeCbor } from '../../../engine/base/cbor.js'
import type { Value } from '../../../engine/base/values.js'
import { fieldsIn, rowOf } from '../../../engine/row/row.js'
import { ValueReader } from '../../../engine/row/value-reader.js'
import { encodeValues } from '../../../engine/row/value-writer.js'
import { SimRandom } from '../../../verification/sim/random.js'
import { describeSeed, pickSeed } from '../../support/ports.js'

const ODD: readonly Value[] = [
  null,
  true,
  false,
  0,
  -1,
  23,
  24,
  -24,
  -25,
  255,
  256,
  65_535,
  65_536,
  2 ** 32 - 1,
  2 ** 32,
  -(2 ** 32),
  -(2 ** 32) - 1,
  Number.MAX_SAFE_INTEGER,
  Number.MIN_SAFE_INTEGER,
  2 ** 53,
  1e300,
  0.5,
  1.5,
  -2.25,
  65_504,
  65_505.5,
  2 ** -14,
  2 ** -24,
  3 * 2 ** -24,
  2 ** -25,
  2 ** -126,
  0.1,
  19.99,
  5e-324,
  Math.fround(0.1),
  1_700_000_000_000,
  '',
  'a',
  'x'.repeat(23),
  'x'.repeat(24),
  'x'.repeat(300),
  'x'.repeat(70_000),
  'é',
  'ÿ',
  '€',
  '😀',
  `${'x'.repeat(40)}é`,
  `\uFEFF${'x'.repeat(100)}`,
  '\uFEFF',
  '\0',
  'é'.repeat(23),
  'é'.repeat(12),
  'é'.repeat(100),
  new Uint8Array(0),
  Uint8Array.from([0, 255, 128]),
  new Uint8Array(70_000).fill(200),
  [],
  [1, [2, 'é'], null],
  {},
  { a: { b: [1.5, 'x'] }, 'ü': 1 }
]

function read (row: string, count: number): Value[] {
  const reader = new ValueReader(row)
  const values = Array.from({ length: count }, () => reader.next())
  return reader.at === row.length ? values : []
}

test('a row reads back as it was written, alone and together', t => {
  for (const value of ODD) {
    const row = encodeValues([value])
    const [back] = read(row, 1)
    t.true(isDeepStrictEqual(back, value), JSON.stringify(value)?.slice(0, 80))
    const reader = new ValueReader(row)
    reader.skip()
    t.is(reader.at, row.length)
  }
  t.deepEqual(read(encodeValues(ODD), ODD.length), [...ODD])
})

test('each value of a row is one CBOR value', t => {
  for (const value of ODD) {
    const back = decodeCbor(Uint8Array.from(Buffer.from(encodeValues([value]), 'latin1')))
    t.true(isDeepStrictEqual(back, value), JSON.stringify(value)?.slice(0, 80))
  }
})

test('a number takes the fewest bytes that are exact', t => {
  const sizes: ReadonlyArray<readonly [number, number]> = [[0, 1], [23, 1], [24, 2], [300, 3], [
    70_000,
    5
  ], [2 ** 40, 5], [1_700_000_000_000, 9], [0.5, 3], [2 ** -24, 3], [2 ** -25, 5], [0.1, 9], [1e300,
    9]]
  for (const [value, bytes] of sizes) t.is(encodeValues([value]).length, bytes, `${value}`)
})

test('random numbers read back exactly', t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = new SimRandom(seed)
  const view = new DataView(new ArrayBuffer(8))
  for (let i = 0; i < 20_000; i++) {
    view.setUint32(0, random.uint32())
    view.setUint32(4, random.chance(0.5) ? 0 : random.uint32())
    const values = [view.getFloat64(0), view.getFloat32(0), random.int(-70_000, 70_000) / 1024]
      .filter(value => Number.isFinite(value) && !Object.is(value, -0))
    t.deepEqual(read(encodeValues(values), values.length), values)
  }
})

test('bytes inside of other values come back as they were given, with memory of their own', t => {
  const given = { raw: [Uint8Array.of(1, 2, 3), { deep: Uint8Array.of(4) }] }
  const row = rowOf(given)
  const { raw } = fieldsIn(row) as typeof given
  t.deepEqual(raw, given.raw)
  const [bytes] = raw as [Uint8Array]
  t.is(bytes.constructor, Uint8Array)
  bytes.slice().fill(9)
  bytes.fill(8)
  t.deepEqual(fieldsIn(row), given)
})
