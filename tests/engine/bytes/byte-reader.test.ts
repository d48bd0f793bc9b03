import test from 'ava'
import { ByteReader, ByteWriter } from '../../../engine/base/bytes.js'

function written (write: (writer: ByteWriter) => void): Uint8Array {
  const writer = ByteWriter.begin()
  write(writer)
  return writer.end()
}

test('every safe integer, of either sign, reads back as it was written', t => {
  const sizes = [0, 1, 63, 64, 127, 128, 8191, 8192, 2 ** 31 - 1, 2 ** 31, 2 ** 32, 2 ** 52 - 1,
    2 ** 52, 2 ** 53 - 2, Number.MAX_SAFE_INTEGER]
  for (const size of sizes) {
    t.is(new ByteReader(written(writer => writer.count(size))).count(), size)
    for (const number of [size, -size]) {
      const reader = new ByteReader(written(writer => writer.difference(number)))
      t.is(reader.difference(), number === 0 ? 0 : number)
      t.is(reader.left, 0)
    }
  }
})

test('a number that is too large, or longer than it has to be, is refused', t => {
  for (
    const bytes of [[0x80, 0], [0xff, 0], [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f], [0x80]]
  ) {
    t.throws(() => new ByteReader(Uint8Array.from(bytes)).difference(), { instanceOf: RangeError })
    t.throws(() => new ByteReader(Uint8Array.from(bytes)).count(), { instanceOf: RangeError })
  }
})

test('short texts read back at each length, with and without a character beyond ASCII', t => {
  for (let length = 0; length <= 30; length++) {
    const ascii = Array.from({ length }, (_, i) => String.fromCharCode(i * 37 % 128)).join('')
    for (const text of [ascii, `${ascii}ü`, `ü${ascii}`]) {
      t.is(new ByteReader(written(writer => writer.text(text))).text(), text)
    }
  }
})

test('a text reads back as it was written, and bytes that are none are refused', t => {
  for (const text of ['', 'a', 'ü', '\ufffd', 'a\ufffdb', '😀', 'x'.repeat(200)]) {
    t.is(new ByteReader(written(writer => writer.text(text))).text(), text)
  }
  for (const bytes of [[0xff], [0xe2, 0x82], [0xf0, 0x9f, 0x98], [0x61, 0xc0, 0x80]]) {
    const reader = new ByteReader(written(writer => writer.bytes(Uint8Array.from(bytes))))
    t.throws(() => reader.text(), { message: 'a string is not valid UTF-8' })
  }
})
