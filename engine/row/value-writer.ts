/**
 * The values of a record as bytes: behind each other, each in deterministic CBOR (RFC 8949, 4.2),
 * so that equal values of one order have equal bytes. Nested ones are written by cbor-x, with
 * their names in the order in which the caller gave them.
 *
 * The bytes are kept as a string of one character for each: V8 moves and frees it. So the string is
 * made from the buffer at once, where a ByteWriter would first make a copy.
 */
import { Buffer } from 'node:buffer' // the global one is behind a getter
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

/** Used for each record anew. The functions that write into it return where they have ended. */
let kept = Buffer.alloc(MIN_SPACE_BYTES)
const float = new DataView(new ArrayBuffer(4))

/** @param values checked ones (values.ts) */
export function encodeValues (values: readonly Value[]): string {
  let end = 0
  for (let i = 0; i < values.length; i++) {
    const value = values[i] as Value
    if (typeof value === 'string') {
      end = writeText(spaceFor(end + value.length * MOST_BYTES_PER_UNIT), end, value)
    } else if (typeof value === 'number') end = writeNumber(spaceFor(end), end, value)
    else if (typeof value === 'boolean') spaceFor(end)[end++] = value ? TRUE : FALSE
    else if (value === null) spaceFor(end)[end++] = NULL
    else end = writeNested(end, value)
  }
  return latin1Of({ bytes: kept, from: 0, to: end })
}

/** The buffer, with room for so many bytes and a head. */
function spaceFor (bytes: number): Buffer {
  if (bytes + MOST_HEAD_BYTES > kept.length) kept = Buffer.concat([kept], bytes * 2)
  return kept
}

function writeNested (at: number, value: Value & object): number {
  const bytes = value instanceof Uint8Array ? value : encodeCbor(value)
  const space = spaceFor(at + bytes.length)
  const from = value instanceof Uint8Array ? writeHead(space, at, BYTES, bytes.length) : at
  space.set(bytes, from)
  return from + bytes.length
}

function writeText (space: Buffer, at: number, text: string): number {
  const { length } = text
  const from = writeHead(space, at, TEXT, length) // as if all characters took one byte, as most do
  if (length > SHORT_TEXT) {
    if (Buffer.byteLength(text) > length) return writeWideText(space, at, text)
    return from + (space as WrittenBuffer).latin1Write(text, from, length)
  }
  let all = 0
  for (let i = 0; i < length; i++) all |= space[from + i] = text.charCodeAt(i)
  return all < 0x80 ? from + length : writeWideText(space, at, text)
}

function writeWideText (space: Buffer, at: number, text: string): number {
  const from = writeHead(space, at, TEXT, Buffer.byteLength(text))
  return from + space.write(text, from)
}

function writeNumber (space: Buffer, at: number, value: number): number {
  if (Number.isInteger(value) && Math.abs(value) <= MOST_WHOLE) {
    return value < 0 ? writeHead(space, at, 1, -1 - value) : writeHead(space, at, 0, value)
  }
  if (Math.fround(value) !== value) {
    space[at] = DOUBLE
    return space.writeDoubleBE(value, at + 1)
  }
  float.setFloat32(0, value)
  const half = halfOf(float.getUint32(0))
  space[at] = half === -1 ? SINGLE : HALF
  return half === -1 ? space.writeFloatBE(value, at + 1) : space.writeUInt16BE(half, at + 1)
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
function writeHead (space: Buffer, at: number, major: number, count: number): number {
  const width = count < 24 ? 0 : count < 0x100 ? 1 : count < 0x10000 ? 2 : 4
  space[at] = major << 5 | (width === 0 ? count : 24 + (width >> 1))
  for (let i = 0; i < width; i++) space[at + width - i] = count >>> i * 8
  return at + 1 + width
}
