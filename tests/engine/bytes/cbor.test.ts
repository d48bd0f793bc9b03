/** The CBOR decoder, against RFC 8949 and against everything that the encoder writes. */
import test from 'ava'
import fc from 'fast-check'
import { adoptValue } from '../../../engine/base/adopting.js'
import { ByteReader } from '../../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../../engine/bytes/byte-writer.js'
import { decodeCbor, encodeCbor } from '../../../engine/bytes/cbor.js'
import { limits } from '../../../engine/limits.js'
import { ValueReader } from '../../../engine/row/value-reader.js'
import { encodeValues } from '../../../engine/row/value-writer.js'

const decodeHex = (hex: string): unknown => decodeCbor(Uint8Array.from(Buffer.from(hex, 'hex')))
const roundTrip = (value: unknown): unknown => decodeCbor(Uint8Array.from(encodeCbor(value)))

test('CBOR of each major type and width is decoded', t => {
  const examples: ReadonlyArray<readonly [hex: string, value: unknown]> = [
    ['17', 23],
    ['1818', 24],
    ['1903e8', 1000],
    ['1affffffff', 2 ** 32 - 1],
    ['1b000000e8d4a51000', 1_000_000_000_000n],
    ['3903e7', -1000],
    ['3affffffff', -(2 ** 32)],
    ['3bffffffffffffffff', -(2n ** 64n)],
    ['f98000', -0],
    ['f93e00', 1.5],
    ['f90001', 2 ** -24],
    ['f9fc00', -Infinity],
    ['f97e00', NaN],
    ['fa47c35000', 100_000],
    ['fb3ff199999999999a', 1.1],
    ['84f4f5f6f7', [false, true, null, undefined]],
    ['4401020304', Uint8Array.of(1, 2, 3, 4)],
    ['64f0908591', '\u{10151}'],
    ['7b000000000000000161', 'a'],
    ['a26161016162820203', { a: 1, b: [2, 3] }]
  ]
  for (const [hex, value] of examples) t.deepEqual(decodeHex(hex), value, hex)
})

test('CBOR that no writer makes is refused', t => {
  const refused = {
    'no bytes': '',
    'bytes after the value': '0000',
    'a short number': '1903',
    'a short float': 'fb3ff1',
    'a short text': '6261',
    'a short byte string': '4201',
    'a forged array length': '9affffffff00',
    'a forged map length': 'bbffffffffffffffff',
    'a tag': 'c11a514b67b0',
    'an indefinite length': '9f01ff',
    'a reserved head': '1c',
    'an unassigned simple value': 'f0',
    'a number as a key': 'a10102'
  }
  for (const [what, hex] of Object.entries(refused)) {
    t.throws(() => decodeHex(hex), { instanceOf: RangeError }, what)
  }
})

test('the CBOR key __proto__ is an own property, and not valid in a record', t => {
  const decoded = roundTrip(JSON.parse('{"__proto__":{"x":1}}')) as object
  t.deepEqual(Object.entries(decoded), [['__proto__', { x: 1 }]])
  t.is(Object.getPrototypeOf(decoded), Object.prototype)
  t.is(adoptValue(decoded, limits), undefined)
})

test('any value that is encoded as CBOR is decoded unchanged', t => {
  const text = fc.string({ unit: 'binary', size: 'medium' })
  const { value } = fc.letrec(tie => ({
    value: fc.oneof(
      { maxDepth: 3 },
      fc.constantFrom(null, true, false),
      fc.maxSafeInteger(),
      fc.integer(),
      fc.double().filter(number => !Object.is(number, -0)),
      text,
      fc.uint8Array(),
      fc.array(tie('value')),
      fc.dictionary(text, tie('value'), { noNullPrototype: true })
    )
  }))
  fc.assert(fc.property(value, given => t.deepEqual(roundTrip(given), given)))
})

test('every reader of texts keeps a leading U+FEFF, at any length', t => {
  for (const length of [0, 1, 12, 13, 28, 29, 61, 62, 300, 70_000]) {
    const text = `\uFEFF${'x'.repeat(length)}`
    const nested = { [text]: [text] }
    t.is(roundTrip(text), text)
    t.deepEqual(roundTrip(nested), nested)
    const row = new ValueReader(encodeValues([text, nested]))
    t.deepEqual([row.next(), row.next()], [text, nested])
    const writer = ByteWriter.begin()
    writer.text(text)
    t.is(new ByteReader(writer.end()).text(), text)
  }
})
