/**
 * The values of a record as bytes: behind each other, each in deterministic CBOR (RFC 8949, 4.2),
 * so that equal values of one order have equal bytes. Nested ones are written by cbor-x, with
 * their names in the order in which the caller gave them.
 *
 * The bytes are kept as a string of one character for each (docs/adr/0021): V8 moves and frees it.
 * So the string is made from the buffer at once, where a ByteWriter would first make a copy.
 */
import { latin1Of } from '../bytes/byte-reader.js'
import { MIN_SPACE_BYTES, MOST_BYTES_PER_UNIT, SHORT_TEXT,
  type WrittenBuffer } from '../bytes/byte-writer.js'
import { encodeCbor } from '../bytes/cbor.js'
import type { Value } from '../base/values.js'

const TEXT = 3
const BYTES = 2
const FALSE = 0xf4
const TRUE = 0xf5
const NULL = 0xf6
const HALF = 0xf9
const SINGLE = 0xfa
const DOUBLE = 0xfb

/** Longer whole numbers are written as floats: readers in JavaScript take them for a BigInt. */
const MOST_WHOLE = 2 ** 32 - 1

/** Bytes that a value takes beside its content. */
const MOST_HEAD_BYTES = 9

let space = Buffer.alloc(MIN_SPACE_BYTES)
let view = new DataView(space.buffer, space.byteOffset, space.length)
let end = 0

/** @param values checked ones (values.ts) */
export function encodeValues (values: Iterable<Value>): string {
  end = 0
  for (const value of values) write(value)
  return latin1Of({ bytes: space, from: 0, to: end })
}

function write (value: Value): void {
  if (typeof value === 'string') writeText(value)
  else if (typeof value === 'number') writeNumber(value)
  else {
    reserve(MOST_HEAD_BYTES)
    if (value === null) space[end++] = NULL
    else if (typeof value === 'boolean') space[end++] = value ? TRUE : FALSE
    else writeNested(value)
  }
}

function writeNested (value: Value & object): void {
  const bytes = value instanceof Uint8Array ? value : encodeCbor(value)
  reserve(bytes.length + MOST_HEAD_BYTES)
  if (value instanceof Uint8Array) writeHead(BYTES, bytes.length)
  space.set(bytes, end)
  end += bytes.length
}

function writeText (text: string): void {
  const { length } = text
  reserve(length * MOST_BYTES_PER_UNIT + MOST_HEAD_BYTES)
  const start = end
  writeHead(TEXT, length) // as if all characters took one byte, as most do
  const from = end
  if (length <= SHORT_TEXT) {
    const bytes = space // V8 would fetch the variables of the module for each character
    for (let i = 0; i < length; i++) {
      const unit = text.charCodeAt(i)
      if (unit > 0x7f) {
        writeWideText(text, start)
        return
      }
      bytes[from + i] = unit
    }
    end += length
  } else {
    end += (space as WrittenBuffer).utf8Write(text, end, length * MOST_BYTES_PER_UNIT)
    if (end - from > length) writeWideText(text, start)
  }
}

function writeWideText (text: string, start: number): void {
  end = start
  writeHead(TEXT, Buffer.byteLength(text))
  end += space.write(text, end)
}

function writeNumber (value: number): void {
  reserve(MOST_HEAD_BYTES)
  if (Number.isInteger(value) && Math.abs(value) <= MOST_WHOLE) {
    if (value < 0) writeHead(1, -1 - value)
    else writeHead(0, value)
    return
  }
  if (Math.fround(value) !== value) {
    space[end] = DOUBLE
    view.setFloat64(end + 1, value)
    end += 9
    return
  }
  view.setFloat32(end + 1, value)
  const half = halfOf(view.getUint32(end + 1))
  if (half === -1) {
    space[end] = SINGLE
    end += 5
  } else {
    space[end] = HALF
    view.setUint16(end + 1, half)
    end += 3
  }
}

/** The bits of a single-precision number in half precision, or -1 where that is not exact. */
function halfOf (bits: number): number {
  const sign = bits >>> 16 & 0x8000
  const exponent = (bits >>> 23 & 0xff) - 127
  const fraction = bits & 0x7fffff
  if (exponent >= -14 && exponent <= 15) {
    return (fraction & 0x1fff) === 0 ? sign | exponent + 15 << 10 | fraction >>> 13 : -1
  }
  // Subnormal: the leading one of the number moves into the fraction.
  const shift = -1 - exponent
  if (exponent < -24 || exponent > 15) return -1
  const whole = fraction | 0x800000
  return (whole & (1 << shift) - 1) === 0 ? sign | whole >>> shift : -1
}

/** @param count at most 32 bits long */
function writeHead (major: number, count: number): void {
  const type = major << 5
  if (count < 24) space[end++] = type | count
  else if (count < 0x100) {
    space[end] = type | 24
    space[end + 1] = count
    end += 2
  } else if (count < 0x10000) {
    space[end] = type | 25
    view.setUint16(end + 1, count)
    end += 3
  } else {
    space[end] = type | 26
    view.setUint32(end + 1, count)
    end += 5
  }
}

function reserve (bytes: number): void {
  if (end + bytes <= space.length) return
  const larger = Buffer.alloc(Math.max(space.length * 2, end + bytes))
  space.copy(larger, 0, 0, end)
  space = larger
  view = new DataView(space.buffer, space.byteOffset, space.length)
}
