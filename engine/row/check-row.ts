/**
 * Whether bytes from outside are a row that a writer could have made: as many values as there are
 * names, each of a plain kind. After this look nothing that reads a row checks anything.
 */
import { isUtf8 } from 'node:buffer'
import { adoptValue } from '../base/adopting.js'
import { decodeCbor, plainLength } from '../bytes/cbor.js'
import { isNumber } from '../checks/decoded-values.js'
import type { Limits } from '../limits.js'
import type { ByteRange } from '../bytes/byte-reader.js'

const TEXT = 3
const LISTS = 4
/** From this length on a call of the runtime is quicker than a loop. */
const LONG_TEXT = 100

/** @param count how many values there have to be */
export function isRow (piece: ByteRange, count: number, limits: Limits): boolean {
  const { bytes, to } = piece
  let at = piece.from
  for (let i = 0; i < count; i++) {
    if (at >= to) return false
    // Most values are short texts in ASCII.
    const length = (bytes[at] as number) - (TEXT << 5)
    const end = at + 1 + length
    const isShort = length >= 0 && length < 24 && end <= to && isAscii(bytes, at + 1, end)
    at = isShort ? end : endOfValue(piece, at, limits)
    if (at === -1) return false
  }
  return at === to
}

function isAscii (bytes: Buffer, from: number, end: number): boolean {
  let all = 0
  for (let at = from; at < end; at++) all |= bytes[at] as number
  return all < 0x80
}

/** Where the value at `at` ends, or -1 where it is none. */
function endOfValue ({ bytes, to }: ByteRange, at: number, limits: Limits): number {
  const head = bytes[at] as number
  const major = head >> 5
  const info = head & 31
  if (info > 27) return -1
  if (major === 7) return endOfSimple(bytes, at, info, to)
  const width = info < 24 ? 0 : 1 << info - 24
  if (width > 4) return -1 // no writer has as many, nor numbers as long
  const from = at + 1 + width
  const size = width === 0 ? info : from > to ? -1 : sizeAt(bytes, at + 1, from)
  if (size < 0) return -1
  if (major < 2) return from
  const end = major < LISTS ? from + size : at + lengthOfNested(bytes.subarray(at, to), limits)
  if (end > to || end < from) return -1
  return major !== TEXT || isText(bytes, from, end) ? end : -1
}

/** As readUIntBE, without its checks. */
function sizeAt (bytes: Buffer, from: number, to: number): number {
  let size = 0
  for (let at = from; at < to; at++) size = size * 256 + (bytes[at] as number)
  return size
}

/** False, true, null, and floats. */
function endOfSimple (bytes: Buffer, at: number, info: number, to: number): number {
  if (info >= 20 && info <= 22) return at + 1
  if (info < 25) return -1
  const end = at + 1 + (1 << info - 24)
  if (end > to) return -1
  const isValid = info === 27
    ? isNumber(bytes.readDoubleBE(at + 1))
    : info === 26
    ? isNumber(bytes.readFloatBE(at + 1))
    : isHalf(bytes.readUInt16BE(at + 1))
  return isValid ? end : -1
}

/** Whether these bits are a finite number in half precision, and not -0. */
function isHalf (bits: number): boolean {
  return (bits & 0x7c00) !== 0x7c00 && bits !== 0x8000
}

function isText (bytes: Buffer, from: number, end: number): boolean {
  if (end - from > LONG_TEXT) return isUtf8(bytes.subarray(from, end))
  if (isAscii(bytes, from, end)) return true
  const part = bytes.subarray(from, end)
  return Buffer.from(part.toString()).equals(part)
}

/** How long the array or object is that the bytes begin with, or a negative number. */
function lengthOfNested (bytes: Buffer, limits: Limits): number {
  const length = plainLength(bytes, limits.maxValueDepth)
  if (length === -1) return -Infinity
  try {
    const value = decodeCbor(bytes.subarray(0, length))
    return adoptValue(value, limits) === undefined ? -Infinity : length
  } catch {
    return -Infinity
  }
}
