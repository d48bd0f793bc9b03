/** Values and texts come back from CBOR as they were written. */
import test from 'ava'
import * as fc from 'fast-check'
import { ByteReader, ByteWriter } from '../../../engine/base/bytes.js'
import { decodeCbor, encodeCbor } from '../../../engine/base/cbor.js'
import { ValueReader } from '../../../engine/row/value-reader.js'
import { encodeValues } from '../../../engine/row/value-writer.js'

const roundTrip = (value: unknown): unknown => decodeCbor(Uint8Array.from(encodeCbor(value)))

test('any value that is encoded as CBOR is decoded unchanged', async t => {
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
      fc.dictionary(text.filter(name => name !== '__proto__'), tie('value'), {
        noNullPrototype: true
      })
    )
  }))
  await fc.assert(fc.property(value, given => t.deepEqual(roundTrip(given), given)))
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
