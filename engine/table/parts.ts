/**
 * A part is one entry of a packed record.
 *
 *   part   head (4) | incarnation (4) | clock (6) | version (8) | more numbers (8 each) | values
 *   head   length of the values (14 bits) | flags (5 bits) | number of the field layout (13 bits)
 *
 * The optional numbers are the stamp if it differs from the version, the expiry, the write time of
 * a put with a position, and the three numbers of a copy's lineage. These bytes never leave memory,
 * so their layout may change freely.
 */
import { latin1Of } from '../bytes/byte-reader.js'
import type { WrittenBuffer } from '../bytes/byte-writer.js'
import { NO_FIELD_STATES } from '../fields/claims.js'
import { Entry } from '../record/entry.js'
import { NO_ROW } from '../row/row.js'
import type { Cut, Shape } from '../row/shape.js'
import type { Page } from './pages.js'

const LENGTH_MASK = 0x3fff
const CLEARS = 1 << 14
const HAS_STAMP = 1 << 15
const EXPIRES = 1 << 16
const IS_COPY = 1 << 17
const HAS_WRITTEN = 1 << 18
const FLAGS = CLEARS | HAS_STAMP | EXPIRES | IS_COPY | HAS_WRITTEN
const SHAPE_SHIFT = 19
const INCARNATION_AT = 4
const CLOCK_AT = 8
const VERSION_AT = 14
export const PART_HEADER_BYTES = 22
const NUMBER_BYTES = 8
const HALF = 2 ** 32

/**
 * Whether the entry can be packed: it has values, has no unsets, and its version was not raised.
 */
export function isPackable ({ shape, extra }: Entry): boolean {
  return shape.set > 0 && shape.set === shape.names.length && (extra === null || extra.late === 0)
}

function flagsOf (entry: Entry): number {
  return (entry.clears ? CLEARS : 0) | (entry.stamp === entry.version ? 0 : HAS_STAMP) |
    ((entry.extra?.expires ?? 0) > 0 ? EXPIRES : 0) | (entry.copied === null ? 0 : IS_COPY) |
    (entry.extra?.written === undefined ? 0 : HAS_WRITTEN)
}

function valuesOffset (head: number): number {
  return PART_HEADER_BYTES +
    NUMBER_BYTES * ((head >> 15 & 1) + (head >> 16 & 1) + (head >> 17 & 1) * 3 + (head >> 18 & 1))
}

export function sizeOfPart (entry: Entry): number {
  return valuesOffset(flagsOf(entry)) + entry.bytes.length
}

/** Reads the head of a part, which the functions below take as `head`. */
export function headAt ({ view }: Page, at: number): number {
  return view.getInt32(at, true)
}

export function isExpiring (head: number): boolean {
  return (head & EXPIRES) !== 0
}

export function lengthOf (head: number): number {
  return valuesOffset(head) + (head & LENGTH_MASK)
}

export function shapeNumberOf (head: number): number {
  return head >>> SHAPE_SHIFT
}

export function clears (head: number): boolean {
  return (head & CLEARS) !== 0
}

/** 0 while the entry is pending. */
export function incarnationAt ({ view }: Page, at: number): number {
  return view.getUint32(at + INCARNATION_AT, true)
}

export function clockAt ({ view }: Page, at: number): number {
  const [low, high] = [view.getUint32(at + CLOCK_AT, true), view.getUint16(at + CLOCK_AT + 4, true)]
  return high === 0 ? low : high * HALF + low
}

export function setDot ({ view }: Page, at: number, incarnation: number, clock: number): void {
  view.setUint32(at + INCARNATION_AT, incarnation, true)
  view.setUint32(at + CLOCK_AT, clock, true)
  view.setUint16(at + CLOCK_AT + 4, clock / HALF, true)
}

/** Above 0 if a write of this version and stamp is later than the part, and 0 if they tie. */
export function orderAgainst ({ view }: Page, at: number, version: number, stamp: number): number {
  const own = view.getFloat64(at + VERSION_AT, true)
  if (version !== own) return version > own ? 1 : -1
  const hasStamp = (view.getInt32(at, true) & HAS_STAMP) !== 0
  return Math.sign(stamp - (hasStamp ? view.getFloat64(at + PART_HEADER_BYTES, true) : own))
}

/** @returns where the part ends */
export function writePart (page: Page, at: number, entry: Entry, shapeNumber: number): number {
  const [{ view }, { bytes, copied }, flags] = [page, entry, flagsOf(entry)]
  view.setInt32(at, shapeNumber << SHAPE_SHIFT | flags | bytes.length, true)
  setDot(page, at, entry.incarnation, entry.clock)
  view.setFloat64(at + VERSION_AT, entry.version, true)
  let end = at + PART_HEADER_BYTES
  if ((flags & HAS_STAMP) !== 0) end = writeNumber(view, end, entry.stamp)
  if ((flags & EXPIRES) !== 0) end = writeNumber(view, end, entry.extra?.expires ?? 0)
  if ((flags & HAS_WRITTEN) !== 0) end = writeNumber(view, end, entry.writtenAt)
  if (copied !== null) {
    for (const number of [copied.of, copied.clock, copied.copies]) {
      end = writeNumber(view, end, number)
    }
  }
  return end + (page.bytes as WrittenBuffer).latin1Write(bytes, end, bytes.length)
}

function writeNumber (view: DataView, at: number, number: number): number {
  view.setFloat64(at, number, true)
  return at + NUMBER_BYTES
}

/** A range of a page as a Latin-1 string, so that one native call serves all parts of a record. */
export interface PageText {
  readonly text: string
  readonly from: number
}

/** @param text a string that contains the part. Without it, the values get their own string */
export function readPart (
  page: Page,
  at: number,
  key: string,
  shape: Shape,
  text?: PageText
): Entry {
  const { view } = page
  const [head, version] = [view.getInt32(at, true), view.getFloat64(at + VERSION_AT, true)]
  const stamp = (head & HAS_STAMP) === 0 ? version : view.getFloat64(at + PART_HEADER_BYTES, true)
  const incarnation = incarnationAt(page, at)
  const entry = new Entry(key, version, stamp, NO_ROW, clears(head), incarnation, clockAt(page, at))
  const from = at + valuesOffset(head)
  entry.shape = shape
  const to = from + (head & LENGTH_MASK)
  entry.bytes = text?.text.slice(from - text.from, to - text.from) ??
    latin1Of({ bytes: page.bytes, from, to })
  if ((head & (EXPIRES | HAS_WRITTEN)) !== 0) {
    const after = (flags: number): number => view.getFloat64(at + valuesOffset(head & flags), true)
    const expires = (head & EXPIRES) === 0 ? 0 : after(HAS_STAMP)
    entry.extra = (head & HAS_WRITTEN) === 0
      ? { expires, late: 0, fieldStates: NO_FIELD_STATES }
      : { expires, late: 0, written: after(HAS_STAMP | EXPIRES), fieldStates: NO_FIELD_STATES }
  }
  if ((head & IS_COPY) !== 0) {
    const before = (numbers: number): number => view.getFloat64(from - numbers * NUMBER_BYTES, true)
    entry.copied = { of: before(3), clock: before(2), copies: before(1) }
  }
  return entry
}

/**
 * Moves a part down to `to`, with only the values that the cut keeps.
 * @param shapeNumber the number of the cut's field layout
 * @returns the new end of the part
 */
export function cutPart (
  page: Page,
  at: number,
  to: number,
  cut: Cut,
  shapeNumber: number
): number {
  const [{ bytes, view }, head] = [page, headAt(page, at)]
  const start = to + valuesOffset(head)
  let [from, end] = [at + valuesOffset(head), start]
  if (to !== at) bytes.copyWithin(to, at, from)
  for (const isKept of cut.keeps) {
    const next = endOfValue(bytes, from)
    if (isKept && end === from) end = next
    else if (isKept) { while (from < next) bytes[end++] = bytes[from++] as number }
    from = next
  }
  view.setInt32(to, shapeNumber << SHAPE_SHIFT | head & FLAGS | end - start, true)
  return end
}

/** Skips one CBOR value, which was checked when it arrived. */
function endOfValue (bytes: Buffer, from: number): number {
  let at = from
  for (let items = 1; items > 0; items--) {
    const head = bytes[at++] as number
    const [major, info] = [head >> 5, head & 31]
    const width = info < 24 ? 0 : 1 << info - 24
    const count = major < 2 || major === 7 ? 0 : width === 0 ? info : bytes.readUIntBE(at, width)
    at += width
    if (major < 4) at += count
    else items += major === 5 ? count * 2 : count
  }
  return at
}
