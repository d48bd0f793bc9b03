/**
 * Decodes and validates the values of a row (value-writer.ts). ValueReader checks nothing, so bytes
 * from the network or the disk must pass kindOfRow first.
 */
import { isUtf8 } from 'node:buffer'
import type { ByteRange } from '../base/bytes.js'
import { decodeCbor, plainLength } from '../base/cbor.js'
import { adoptValue, frozenCopy, type Value } from '../base/values.js'
import { isNumber } from '../checks/decoded-values.js'
import type { Limits } from '../limits.js'

/** A substring keeps its whole row in memory, so strings are copied out of longer rows. */
const SMALL_ROW = 1024

const NON_ASCII = /[\x80-\xff]/

const float = new DataView(new ArrayBuffer(8))

export class ValueReader {
  readonly #row: string
  readonly #canSlice: boolean
  #at = 0

  constructor (row: string, isAscii = false) {
    this.#row = row
    this.#canSlice = isAscii && row.length <= SMALL_ROW
  }

  get at (): number {
    return this.#at
  }

  /** Reads the next value. Arrays and objects are frozen. */
  next (): Value {
    const row = this.#row
    const start = this.#at
    const head = row.charCodeAt(start)
    const major = head >> 5
    if (major === 7) return this.#simple(head)
    if (major > 3) {
      this.skip()
      return frozenCopy(decodeCbor(Buffer.from(row.slice(start, this.#at), 'latin1')) as Value)
    }
    const count = this.#count(head & 31)
    if (major === 0) return count
    if (major === 1) return -1 - count
    const from = this.#at
    this.#at += count
    if (major === 2) return Uint8Array.from(Buffer.from(row.slice(from, this.#at), 'latin1'))
    return this.#canSlice ? row.slice(from, this.#at) : textIn(row, from, this.#at)
  }

  /** Skips the next value. */
  skip (): void {
    let items = 1
    while (items > 0) {
      const head = this.#row.charCodeAt(this.#at)
      const major = head >> 5
      items--
      if (major === 7) this.#at += 1 + widthOf(head & 31)
      else {
        const count = this.#count(head & 31)
        if (major === 4) items += count
        else if (major === 5) items += count * 2
        else if (major > 1) this.#at += count
      }
    }
  }

  #simple (head: number): Value {
    const at = this.#at + 1
    const width = widthOf(head & 31)
    this.#at = at + width
    if (width === 0) return head === 0xf6 ? null : head === 0xf5
    for (let i = 0; i < width; i++) float.setUint8(i, this.#row.charCodeAt(at + i))
    if (width === 8) return float.getFloat64(0)
    return width === 4 ? float.getFloat32(0) : decodeHalf(float.getUint16(0))
  }

  /** Reads a CBOR head and returns its argument. */
  #count (info: number): number {
    this.#at++
    if (info < 24) return info
    let count = 0
    for (let width = widthOf(info); width > 0; width--) {
      count = count * 256 + this.#row.charCodeAt(this.#at++)
    }
    return count
  }
}

/** How many bytes follow the first byte of a CBOR head with this additional information. */
function widthOf (info: number): number {
  return info < 24 ? 0 : 1 << info - 24
}

/** Decodes a half-precision float. */
function decodeHalf (bits: number): number {
  const sign = bits >= 0x8000 ? -1 : 1
  const exponent = bits >> 10 & 31
  const fraction = bits & 1023
  return sign * (exponent === 0 ? fraction * 2 ** -24 : (fraction + 1024) * 2 ** (exponent - 25))
}

function textIn (row: string, from: number, to: number): string {
  const part = row.slice(from, to)
  return row.length > SMALL_ROW || NON_ASCII.test(part)
    ? Buffer.from(part, 'latin1').toString()
    : part
}

/*
 * Validation of untrusted bytes as a row: there must be one plain value for each name. This is the
 * only check, and all later reads of the row rely on it.
 */

const BYTES = 2
const TEXT = 3
const SIMPLE = 7
/** From this length on, a native call is faster than a loop. */
const LONG_TEXT = 400

/** 'ascii': all strings are ASCII. 'wide': one is not, or is long. 'none': the row is invalid. */
export type RowKind = 'ascii' | 'wide' | 'none'

/**
 * @param view a view of the whole buffer that contains the chunk
 * @param count the expected number of values
 */
export function kindOfRow (
  chunk: ByteRange,
  view: DataView,
  count: number,
  limits: Limits
): RowKind {
  const { bytes, to } = chunk
  let kind: RowKind = 'ascii'
  let at = chunk.from
  for (let i = 0; i < count; i++) {
    if (at >= to) return 'none'
    const head = view.getUint8(at)
    const major = head >> 5
    const info = head & 31
    const from = at + 1 + (info < 24 ? 0 : 1 << info - 24)
    if (from > to) return 'none'
    // No writer produces integers or lengths of more than four bytes.
    if (major === SIMPLE ? !isSimple(view, at + 1, info) : info > 26) return 'none'
    if (major === SIMPLE || major < BYTES) at = from
    else if (major <= TEXT) at = from + sizeAt(view, at + 1, info)
    else at += lengthOfNested(bytes.subarray(at, to), limits)
    if (at > to || at < from) return 'none'
    if (major !== TEXT || (at - from < LONG_TEXT && isAsciiRange(view, from, at))) continue
    if (!isUtf8(bytes.subarray(from, at))) return 'none'
    kind = 'wide'
  }
  return at === to ? kind : 'none'
}

function isAsciiRange (view: DataView, from: number, end: number): boolean {
  let all = 0
  let at = from
  for (; at + 4 <= end; at += 4) all |= view.getInt32(at, true)
  for (; at < end; at++) all |= view.getUint8(at)
  return (all & 0x80808080) === 0
}

function sizeAt (view: DataView, at: number, info: number): number {
  if (info < 24) return info
  return info === 24 ? view.getUint8(at) : info === 25 ? view.getUint16(at) : view.getUint32(at)
}

/** False, true, null, and floats. */
function isSimple (view: DataView, at: number, info: number): boolean {
  if (info === 27) return isNumber(view.getFloat64(at))
  if (info === 26) return isNumber(view.getFloat32(at))
  return info === 25 ? isHalf(view.getUint16(at)) : info >= 20 && info <= 22
}

/** Whether these bits are a finite number in half precision, and not -0. */
function isHalf (bits: number): boolean {
  return (bits & 0x7c00) !== 0x7c00 && bits !== 0x8000
}

/** The length of the array or object at the start of the bytes, or -1 if it is invalid. */
function lengthOfNested (bytes: Buffer, limits: Limits): number {
  const length = plainLength(bytes, limits.maxValueDepth)
  if (length === -1) return -1
  try {
    const value = decodeCbor(bytes.subarray(0, length))
    return adoptValue(value, limits) === undefined ? -1 : length
  } catch {
    return -1
  }
}
