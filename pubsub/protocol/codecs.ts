/**
 * How replies encode records. Polls, scans and queries share one form, `changes`. A get uses the
 * shorter `rows`, because its reader knows the keys and needs no versions.
 *
 * Encoded values are copied as they are stored in the shard (engine/row/row.ts). A replica decodes
 * only records that have several entries, and the reader creates each object once.
 *
 *   rows      field layouts, count, then for each key: 0 for no record, or 1, layout, values
 *   changes   field layouts, count, version of the first, then each change
 *   change    flags, key, version - first, layout and values?, count and names of changed fields?
 *
 * If the whole record is new to the reader, as it always is in a scan or query, the changed fields
 * are those of the layout, and are not listed.
 */
import { ByteReader, ByteWriter } from '../../engine/base/bytes.js'
import { listOf } from '../../engine/base/collections.js'
import type { Fields } from '../../engine/base/values.js'
import type { Change, ChangedRecord } from '../../engine/changes.js'
import { isCount, isName } from '../../engine/checks/decoded-values.js'
import * as v from '../../engine/checks/schema.js'
import { EnvelopeError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { fieldsIn, NO_ROW, readRecordRow, readShapes, ShapeTable,
  type Row } from '../../engine/row/row.js'
import type { Shape } from '../../engine/row/shape.js'
import { Traceparent, TRACEPARENT_CHARS, tracesOf } from '../../replication/transport/tracing.js'

/**
 * Decodes the bytes of a reply, and checks that all of them were used.
 * @param what what the bytes should be, as in 'the changes of shard 3'
 * @throws EnvelopeError if `read` throws a RangeError, or leaves bytes over
 */
function decodeAll<T> (bytes: Uint8Array, what: string, read: (from: ByteReader) => T): T {
  const reader = new ByteReader(bytes)
  try {
    const result = read(reader)
    if (reader.left > 0) throw new RangeError('unexpected bytes at the end')
    return result
  } catch (error) {
    if (!(error instanceof RangeError)) throw error
    throw new EnvelopeError('shape', `${what} cannot be read: ${error.message}`)
  }
}

function readCount (reader: ByteReader, most: number): number {
  const count = reader.count()
  if (count > most) throw new RangeError(`got ${count} records, requested at most ${most}`)
  return count
}

/** @param rows NO_ROW for a key that has no record */
export function encodeRows (rows: readonly Row[]): Uint8Array {
  const shapes = new ShapeTable()
  for (const { shape } of rows) shapes.add(shape)
  const writer = ByteWriter.begin()
  shapes.write(writer)
  writer.count(rows.length)
  for (const row of rows) {
    writer.byte(row === NO_ROW ? 0 : 1)
    if (row !== NO_ROW) shapes.writeRow(writer, row)
  }
  return writer.end()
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
    const shapes = readShapes(reader, limits, Infinity)
    const count = readCount(reader, most)
    if (count === 0) throw new RangeError('the record is missing')
    return listOf(count, () => {
      const flag = reader.byte()
      if (flag === 0) return undefined
      const row = readRecordRow(reader, shapes, limits)
      if (flag > 1 || row === null) throw new RangeError('a record is malformed')
      return Object.freeze(fieldsIn(row) as Fields)
    })
  })
}

/* Records with their keys and versions. */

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

/** A record with its values still encoded, as the shard stores them. By default all are new. */
export type EncodedRecord =
  & Pick<ChangedRecord, 'key' | 'row' | 'version'>
  & Partial<Pick<ChangedRecord, 'changed' | 'isPartial'>>

export interface FoundRecord {
  readonly key: string
  readonly fields: Fields
  /** Microseconds since 1970. */
  readonly version: number
}

export function encodeChanges (changes: readonly EncodedRecord[]): Uint8Array {
  const shapes = new ShapeTable()
  for (const { row } of changes) shapes.add(row.shape)
  const writer = ByteWriter.begin()
  shapes.write(writer)
  writer.count(changes.length)
  const first = changes[0]?.version ?? 0
  writer.count(first)
  for (const { key, version, row, changed, isPartial } of changes) {
    const allChanged = changed === undefined || changed === row.shape.names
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
    const count = readCount(reader, limits.maxPollLimit)
    const first = reader.count()
    return listOf(count, () => readChange(reader, first, shapes, shard, limits))
  })
}

/**
 * Decodes the reply to a scan or query, without the cost of a Change for each record.
 * @throws EnvelopeError if the bytes are malformed, or have anything but whole, live records
 */
export function decodeRecords (bytes: Uint8Array, most: number, limits: Limits): FoundRecord[] {
  return decodeAll(bytes, 'the records of a reply', reader => {
    const shapes = readShapes(reader, limits, Infinity)
    const count = readCount(reader, most)
    const first = reader.count()
    return listOf(count, () => {
      const flags = reader.byte()
      const key = reader.text()
      const version = first + reader.difference()
      const row = flags === HAS_ROW ? readRecordRow(reader, shapes, limits) : null
      if (row === null || !isCount(version)) {
        throw new RangeError(`the record of ${JSON.stringify(key)} is malformed`)
      }
      return { key, fields: fieldsIn(row) as Fields, version }
    })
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

/*
 * The trace contexts of the changes in a poll page (SPEC O3). They are sent beside the encoded
 * changes, and only to a consumer that asks for them.
 */

export const ChangeTraces = tracesOf(v.tuple([v.string(), v.array(Traceparent)]))
type ChangeTraces = Array<[key: string, traceparents: string[]]>

interface TracedPage {
  readonly shard: number
  readonly cursor: Uint8Array | null
  readonly more: boolean
  traces?: ChangeTraces | undefined
}

/**
 * Adds the trace contexts of the changes to the page.
 * @returns their approximate size in bytes
 */
export function addTraces (
  page: TracedPage,
  changes: ReadonlyArray<Pick<Change, 'key'>>,
  unseen: (key: string) => string[]
): number {
  let bytes = 0
  for (const { key } of changes) {
    const traceparents = unseen(key)
    if (traceparents.length === 0) continue
    page.traces ??= []
    page.traces.push([key, traceparents])
    bytes += key.length + traceparents.length * TRACEPARENT_CHARS
  }
  return bytes
}

/**
 * Removes duplicate trace contexts on the consumer's side. Until a consumer has read a shard to its
 * end, replicas list all writes since it fell behind (replication/transport/tracing.ts). Without
 * this, each later change of a hot key would seem to be the effect of the same old write.
 */
export class DeliveredTraces {
  readonly #limits: Limits
  /** By shard: each delivered context, concatenated with its key. */
  readonly #delivered = new Map<number, Set<string>>()
  #size = 0

  constructor (limits: Limits) {
    this.#limits = limits
  }

  /** @returns the changes of these pages, each with its new contexts if it has any */
  attach (changes: Change[], pages: readonly TracedPage[]): Change[] {
    const byKey = new Map<string, string[]>()
    for (const { shard, cursor, more, traces = [] } of pages) {
      for (const [key, all] of traces) {
        const fresh = all.slice(-this.#limits.maxTracesPerRecord)
          .filter(each => this.#delivered.get(shard)?.has(each + key) !== true)
        if (fresh.length > 0) byKey.set(key, fresh)
        if (more) { for (const each of fresh) this.#remember(shard, each + key) }
      }
      if (more || cursor === null) continue
      this.#size -= this.#delivered.get(shard)?.size ?? 0
      this.#delivered.delete(shard)
    }
    if (byKey.size === 0) return changes
    return changes.map(change => {
      const traceparents = byKey.get(change.key)
      return traceparents === undefined ? change : { ...change, traceparents }
    })
  }

  #remember (shard: number, text: string): void {
    if (++this.#size > this.#limits.maxGivenTraces) {
      this.#delivered.clear()
      this.#size = 1
    }
    this.#delivered.set(shard, (this.#delivered.get(shard) ?? new Set<string>()).add(text))
  }
}
