/**
 * The changes of a poll. Encoded values are copied as they are stored in the shard
 * (engine/row/row.ts). A replica decodes only records that have several entries, and the consumer
 * creates each object once.
 *
 *   changes   field layouts, count, version of the first, changes
 *   change    flags, key, version - first, layout and values?, count and names of changed fields?
 *
 * If the whole record is new to the consumer, the changed fields are those of the layout, and are
 * not listed.
 */
import type { Change, ChangedRecord } from '../../engine/changes.js'
import { isCount, isName } from '../../engine/checks/decoded-values.js'
import type { Limits } from '../../engine/limits.js'
import type { ByteReader } from '../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import { fieldsIn, NO_ROW, type Row } from '../../engine/row/row.js'
import type { Shape } from '../../engine/row/shape.js'
import { readRecordRow, readShapes, ShapeTable } from '../../engine/row/shape-table.js'
import type { Fields } from '../../engine/base/values.js'
import { listOf } from '../../engine/base/pieces.js'
import { decodeAll } from './decoding.js'

const HAS_ROW = 1
const NAMES_CHANGED = 2
/** The record exists, and a filter has left out all its fields. */
const IS_EMPTY = 4
const IS_PARTIAL = 8
const ALL_FLAGS = 15

/**
 * A record without fields. It needs its own identity, because NO_ROW means that the record is
 * deleted.
 */
export const EMPTY_ROW: Row = Object.freeze({ ...NO_ROW })

export function encodeChanges (changes: readonly ChangedRecord[]): Uint8Array {
  const shapes = new ShapeTable()
  for (const { row } of changes) shapes.add(row.shape)
  const writer = ByteWriter.begin()
  shapes.write(writer)
  writer.count(changes.length)
  const first = changes[0]?.version ?? 0
  writer.count(first)
  for (const { key, version, row, changed, isPartial } of changes) {
    const allChanged = changed === row.shape.names
    const ofRow = row === NO_ROW ? 0 : row === EMPTY_ROW ? IS_EMPTY : HAS_ROW
    writer.byte(ofRow | (allChanged ? 0 : NAMES_CHANGED) | (isPartial ? IS_PARTIAL : 0))
    writer.text(key)
    writer.difference(version - first)
    if (ofRow === HAS_ROW) shapes.writeRow(writer, row)
    if (allChanged) continue
    writer.count(changed.length)
    for (const name of changed) writer.text(name)
  }
  return writer.end()
}

/** @throws EnvelopeError if the bytes are malformed */
export function decodeChanges (bytes: Uint8Array, shard: number, limits: Limits): Change[] {
  return decodeAll(bytes, `the changes of shard ${shard}`, reader => {
    const shapes = readShapes(reader, limits, Infinity)
    const count = reader.count()
    if (count > limits.maxPollLimit) throw new RangeError(`invalid number of changes: ${count}`)
    const first = reader.count()
    return listOf(count, () => readChange(reader, first, shapes, shard, limits))
  })
}

function readChange (
  reader: ByteReader,
  first: number,
  shapes: readonly Shape[],
  shard: number,
  limits: Limits
): Change {
  const flags = reader.byte()
  const key = reader.text()
  const version = first + reader.difference()
  const none = (flags & IS_EMPTY) === 0 ? NO_ROW : EMPTY_ROW
  const row = (flags & HAS_ROW) === 0 ? none : readRecordRow(reader, shapes, limits)
  if (
    flags > ALL_FLAGS || (none === EMPTY_ROW && row !== none) || row === null || !isCount(version)
  ) {
    throw new RangeError(`the change of ${JSON.stringify(key)} is malformed`)
  }
  const changed = (flags & NAMES_CHANGED) === 0 ? row.shape.names : readNames(reader, limits)
  const change = decodedChange({ key, row, changed, version }, shard)
  return (flags & IS_PARTIAL) === 0 ? change : { ...change, isPartial: true }
}

/** The change as the program gets it. The batch fills in the token. */
export function decodedChange (
  { key, row, changed, version, isPartial }: Omit<ChangedRecord, 'deleted'>,
  shard: number
): Change {
  const fields = fieldsIn(row) as Fields
  // `changed` is copied because it may be the names of a field layout. A program that sorted those
  // would swap the values of all records with that layout.
  const deleted = row === NO_ROW
  const change = { key, shard, deleted, fields, changed: changed.slice(), version, token: '' }
  return isPartial ? { ...change, isPartial } : change
}

function readNames (reader: ByteReader, limits: Limits): readonly string[] {
  const count = reader.count()
  if (count > reader.left) throw new RangeError(`invalid number of field names: ${count}`)
  const names = Array.from({ length: count }, () => reader.text())
  if (!names.every(name => isName(name, limits))) throw new RangeError('invalid field names')
  return names
}
