/**
 * Records as bytes, as answers to gets, scans and queries have them. The rows are copied as they
 * lie in the shard (engine/row/row.ts). A replica decodes only records of several entries, and the
 * reader makes each object once.
 *
 *   rows      shapes, count, rows             a row: 0 where there is no record, or 1, shape, row
 *   records   rows, version of the first, (key, version - first) of each
 */
import { isCount } from '../../engine/checks/decoded-values.js'
import type { Limits } from '../../engine/limits.js'
import type { ByteReader } from '../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import { fieldsIn, NO_ROW, type Row } from '../../engine/row/row.js'
import { readRecordRow, readShapes, ShapeTable } from '../../engine/row/shape-table.js'
import type { Fields } from '../../engine/base/values.js'
import { listOf } from '../../engine/base/pieces.js'
import { decodeAll } from './decoding.js'

/** A record with its values still encoded, as the shard stores them. */
export interface EncodedRecord {
  readonly key: string
  readonly row: Row
  readonly version: number
}

export interface FoundRecord {
  readonly key: string
  readonly fields: Fields
  /** Microseconds since 1970. */
  readonly version: number
}

/** @param rows NO_ROW for a key that has no record */
export function encodeRows (rows: readonly Row[]): Uint8Array {
  const writer = ByteWriter.begin()
  writeRows(writer, rows)
  return writer.end()
}

export function encodeRecords (records: readonly EncodedRecord[]): Uint8Array {
  const writer = ByteWriter.begin()
  writeRows(writer, records.map(({ row }) => row))
  const first = records[0]?.version ?? 0
  writer.count(first)
  for (const { key, version } of records) {
    writer.text(key)
    writer.difference(version - first)
  }
  return writer.end()
}

function writeRows (writer: ByteWriter, rows: readonly Row[]): void {
  const shapes = new ShapeTable()
  for (const { shape } of rows) shapes.add(shape)
  shapes.write(writer)
  writer.count(rows.length)
  for (const row of rows) {
    writer.byte(row === NO_ROW ? 0 : 1)
    if (row !== NO_ROW) shapes.writeRow(writer, row)
  }
}

/**
 * @param most the number of records that were requested
 * @returns at least one element: the frozen fields of each record, or undefined if there is no
 *   record
 * @throws EnvelopeError if the bytes are malformed
 */
export function decodeRows (
  bytes: Uint8Array,
  most: number,
  limits: Limits
): Array<Fields | undefined> {
  return decodeAll(bytes, 'the records of a reply', reader => {
    const rows = readRows(reader, most, limits)
    if (rows.length === 0) throw new RangeError('the record is missing')
    for (const fields of rows) Object.freeze(fields)
    return rows
  })
}

/** @throws EnvelopeError if the bytes are malformed */
export function decodeRecords (bytes: Uint8Array, most: number, limits: Limits): FoundRecord[] {
  return decodeAll(bytes, 'the records of a reply', reader => {
    const rows = readRows(reader, most, limits)
    const first = reader.count()
    return rows.map(fields => {
      const key = reader.text()
      const version = first + reader.difference()
      if (fields === undefined || !isCount(version)) throw new RangeError(JSON.stringify(key))
      return { key, fields, version }
    })
  })
}

function readRows (
  reader: ByteReader,
  most: number,
  limits: Limits
): Array<Fields | undefined> {
  const shapes = readShapes(reader, limits, Infinity)
  const count = reader.count()
  if (count > most) throw new RangeError(`got ${count} records, requested ${most}`)
  return listOf(count, () => {
    const flag = reader.byte()
    if (flag === 0) return undefined
    const row = readRecordRow(reader, shapes, limits)
    if (flag > 1 || row === null) {
      throw new RangeError('a record is malformed')
    }
    return fieldsIn(row) as Fields
  })
}
