/**
 * The wire format of a batch of writes.
 *
 *   batch        field layouts, count, base, writes       as in an update (log/update.ts)
 *   write        flags, key, version - base, stamp - version?, layout and values?,
 *                expires - version?, written - version?, operations?
 *   operations   sequence, writer?, [...]                 the writer if it is not the sender
 *
 * Encoded values are copied unchanged on both sides. If they are too large or too deeply nested,
 * only that write is refused. Anything else that no writer of this release produces makes the whole
 * batch invalid.
 */
import { decodePlain, encodeCbor } from '../bytes/cbor.js'
import { maxOverheadBytes } from '../base/entry-overhead.js'
import { listOf } from '../base/pieces.js'
import { isCount, isIncarnation } from '../checks/decoded-values.js'
import type { Limits } from '../limits.js'
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import { NO_ROW, type Row } from '../row/row.js'
import { NO_NAMES, type Shape } from '../row/shape.js'
import { readRow, readShapes, ShapeTable } from '../row/shape-table.js'
import type { WriteIdentity, Write } from './write.js'

const CLEARS = 1
const HAS_STAMP = 2
const HAS_ROW = 4
const EXPIRES = 8
const HAS_OPERATIONS = 16
const HAS_WRITER = 32
const TAKES_FORGOTTEN = 64
const HAS_WRITTEN = 128

/** A decoded write whose key and operations are not validated yet. */
export interface DecodedWrite extends
  Pick<
    Write,
    'version' | 'stamp' | 'clears' | 'expires' | 'takesForgotten' | 'hasOwnKey' | 'written'
  >
{
  readonly key: string
  /** Null if the values are malformed, or larger or more deeply nested than this node allows. */
  readonly row: Row | null
  readonly entered?: WriteIdentity
  readonly operations?: unknown
}

/** @param sender the writer of all writes that do not name another */
export function encodeWrites (writes: readonly Write[], sender: number): Uint8Array {
  const shapes = new ShapeTable()
  for (const { row } of writes) shapes.add(row.shape)
  const writer = ByteWriter.begin()
  shapes.write(writer)
  writer.count(writes.length)
  const base = writes[0]?.version ?? 0
  writer.count(base)
  for (const write of writes) encodeWrite(writer, write, base, shapes, sender)
  return writer.end()
}

function encodeWrite (
  writer: ByteWriter,
  { key, version, stamp, row, clears, expires, operations, entered, takesForgotten, written }:
    Write,
  base: number,
  shapes: ShapeTable,
  sender: number
): void {
  const hasRow = row.shape !== NO_NAMES
  const hasWriter = entered !== undefined && entered.writer !== sender
  writer.byte(
    (clears === true ? CLEARS : 0) | (stamp === version ? 0 : HAS_STAMP) |
      (hasRow ? HAS_ROW : 0) | (expires === undefined ? 0 : EXPIRES) |
      (operations === undefined ? 0 : HAS_OPERATIONS) | (hasWriter ? HAS_WRITER : 0) |
      (takesForgotten === true ? TAKES_FORGOTTEN : 0) | (written === undefined ? 0 : HAS_WRITTEN)
  )
  writer.text(key)
  writer.difference(version - base)
  if (stamp !== version) writer.difference(stamp - version)
  if (hasRow) shapes.writeRow(writer, row)
  if (expires !== undefined) writer.difference(expires - version)
  if (written !== undefined) writer.difference(written - version)
  if (operations === undefined) return
  if (entered === undefined) throw new TypeError('operations must say where they entered')
  writer.count(entered.sequence)
  if (hasWriter) writer.count(entered.writer)
  writer.bytes(encodeCbor(operations))
}

/** @throws RangeError if the bytes are malformed, or were made by a newer release */
export function decodeWrites (
  bytes: Uint8Array,
  sender: number,
  limits: Limits
): DecodedWrite[] {
  const reader = new ByteReader(bytes)
  const shapes = readShapes(reader, limits)
  const count = reader.count()
  if (count > limits.maxWritesPerBatch) throw new RangeError(`${count} writes in one batch`)
  const base = reader.count()
  const writes = listOf(count, () => decodeWrite(reader, base, shapes, sender, limits))
  if (reader.left > 0) throw new RangeError('unexpected bytes after the last write')
  return writes
}

function decodeWrite (
  reader: ByteReader,
  base: number,
  shapes: readonly Shape[],
  sender: number,
  limits: Limits
): DecodedWrite {
  const flags = reader.byte()
  const key = reader.text()
  const version = checkedTime(base + reader.difference())
  const stamp = (flags & HAS_STAMP) !== 0 ? checkedTime(version + reader.difference()) : version
  const read = (flags & HAS_ROW) !== 0 ? readRow(reader, shapes, limits) : NO_ROW
  const isLarge = read !== null &&
    read.bytes.length + maxOverheadBytes(limits) > limits.maxEntryBytes
  const row = isLarge ? null : read
  if ((flags & ~(HAS_STAMP | HAS_ROW)) === 0) {
    return { key, version, stamp, row, hasOwnKey: true } // This covers nearly all writes.
  }
  const has = (flag: number): boolean => (flags & flag) !== 0
  const write = {
    key,
    version,
    stamp,
    row,
    ...has(CLEARS) ? { clears: true } : {},
    ...has(TAKES_FORGOTTEN) ? { takesForgotten: true } : {},
    ...has(EXPIRES) ? { expires: checkedTime(version + reader.difference()) } : {},
    ...has(HAS_WRITTEN) ? { written: checkedTime(version + reader.difference()) } : {}
  }
  if (!has(HAS_OPERATIONS)) return write
  const sequence = reader.count()
  const entered = { writer: has(HAS_WRITER) ? reader.count() : sender, sequence }
  if (!isIncarnation(entered.writer)) throw new RangeError('a write has an invalid incarnation id')
  const operations = decodePlain(reader.bytes(), limits.maxValueDepth + 4) ?? null
  if (has(HAS_ROW)) throw new RangeError('a write has registers and operations')
  return { ...write, entered, operations }
}

function checkedTime (time: number): number {
  if (!isCount(time)) throw new RangeError('a write has an invalid time')
  return time
}
