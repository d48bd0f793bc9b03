/**
 * Encodes the values of a row one after another, each in deterministic CBOR (RFC 8949, 4.2), so
 * that equal values in the same order have equal bytes. cbor-x writes nested values, with their
 * properties in the caller's order.
 *
 * The result is a string with one character for each byte, which V8 moves and frees on its heap.
 * The string is made directly from the buffer, whereas a ByteWriter would first make a copy.
 */
import { Buffer } from 'node:buffer'
import { latin1Of, MIN_SPACE_BYTES, MOST_BYTES_PER_UNIT, SHORT_TEXT,
  type WrittenBuffer } from '../base/bytes.js'
import { encodeCbor } from '../base/cbor.js'
import type { Value } from '../base/values.js'

// the global Buffer is behind a getter

const TEXT = 3
const BYTES = 2
const FALSE = 0xf4
const TRUE = 0xf5
const NULL = 0xf6
const HALF = 0xf9
const SINGLE = 0xfa
const DOUBLE = 0xfb

/** Larger integers are written as floats, because JavaScript decoders would return a BigInt. */
const MAX_INTEGER = 2 ** 32 - 1

/** The most bytes that the CBOR head of a value takes. */
const MOST_HEAD_BYTES = 9

/** Reused for every record. The functions that write into it return their end offset. */
let scratchBuffer = Buffer.alloc(MIN_SPACE_BYTES)
const float = new DataView(new ArrayBuffer(4))

/** @param values must have been validated (values.ts) */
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
  return latin1Of({ bytes: scratchBuffer, from: 0, to: end })
}

/** Returns the buffer, grown to hold this many bytes plus a CBOR head. */
function spaceFor (bytes: number): Buffer {
  if (bytes + MOST_HEAD_BYTES > scratchBuffer.length) {
    scratchBuffer = Buffer.concat([scratchBuffer], bytes * 2)
  }
  return scratchBuffer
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
  const from = writeHead(space, at, TEXT, length) // assumes ASCII, the usual case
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
  if (Number.isInteger(value) && Math.abs(value) <= MAX_INTEGER) {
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

/** Converts the bits of a single-precision float to half precision, or returns -1 if inexact. */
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

/** @param count must fit into 32 bits */
function writeHead (space: Buffer, at: number, major: number, count: number): number {
  const width = count < 24 ? 0 : count < 0x100 ? 1 : count < 0x10000 ? 2 : 4
  space[at] = major << 5 | (width === 0 ? count : 24 + (width >> 1))
  for (let i = 0; i < width; i++) space[at + width - i] = count >>> i * 8
  return at + 1 + width
}
