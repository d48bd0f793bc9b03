/**
 * Validation of untrusted bytes as a row: there must be one plain value for each name. This is the
 * only check, and all later reads of the row rely on it.
 */
import { isUtf8 } from 'node:buffer'
import { adoptValue } from '../base/adopting.js'
import { decodeCbor, plainLength } from '../bytes/cbor.js'
import { isNumber } from '../checks/decoded-values.js'
import type { Limits } from '../limits.js'
import type { ByteRange } from '../bytes/byte-reader.js'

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
