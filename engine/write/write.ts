/**
 * A write: its type, its validation and its wire format. A write is validated where it enters the
 * system, and again on its replica, because a network lies in between.
 */
import { ByteReader, ByteWriter } from '../base/bytes.js'
import { decodePlain, encodeCbor } from '../base/cbor.js'
import { listOf } from '../base/collections.js'
import { hash32, hash53 } from '../base/hash.js'
import { checkFields, checkName, checkUnset } from '../base/values.js'
import { describe, maxOverheadBytes } from '../checks/arguments.js'
import { isCount, isIncarnation } from '../checks/decoded-values.js'
import { LimitError } from '../errors.js'
import type { RawOperation } from '../fields/kind.js'
import { findKindOfOperation, kindOfOperation, type Operation } from '../fields/registry.js'
import type { Limits } from '../limits.js'
import { NO_ROW, readRow, readShapes, rowOf, ShapeTable, type Row } from '../row/row.js'
import { NO_NAMES, shapeOf, type Shape } from '../row/shape.js'

/**
 * The identity of a write with operations: the incarnation in which it was made, and its sequence
 * number there. Sequence numbers only grow, whereas write times may go back after a clock was far
 * ahead. For an operation with an id, both values are derived from the id, and so are the same in
 * every process.
 */
export interface WriteIdentity {
  readonly writer: number
  readonly sequence: number
}

export function writeIdentityOf (id: string): WriteIdentity {
  return { writer: Math.max(1, hash32(id)), sequence: hash53(id) }
}

/**
 * The write time of this offset is below every real time since 1987, so a write without a position
 * wins a tie.
 */
export const MAX_OFFSET_OF_PUT = 2 ** 48 - 1

/**
 * The write time of a write with a source position. It orders those of equal event time as their
 * source did, whenever they were written. The next write time is reserved for the put's expiry
 * (write-buffer.ts).
 */
export function stampOfOffset (offset: number): number {
  return offset * 2 + 1
}

/** One write, validated and timestamped. */
export interface Write extends WriteBody {
  readonly key: string
  readonly version: number
  readonly stamp: number
  /**
   * Identifies the operations, which cannot be sent without it. Within a shard it defaults to the
   * shard's incarnation and the write time.
   */
  readonly entered?: WriteIdentity
  /** The real write time of a write with a source position, whose `stamp` encodes the offset. */
  readonly written?: number
  /** The version before the write was raised or restamped, if it was. Only the writer has this. */
  readonly firstVersion?: number
  /** Whether to apply the write even if a forgotten delete may be newer (registers.ts). */
  readonly takesForgotten?: boolean
  /** Whether the key is known not to be a slice of a longer string (engine/base/bytes.ts). */
  readonly hasOwnKey?: boolean
  /** The trace context, if the write is sampled. It is not stored in entries (SPEC O4). */
  readonly traceparent?: string
}

/**
 * Whether the write is timestamped by its writer's clock instead of by an event. Its version is
 * then its write time, and it may be restamped until a replica has accepted it. This includes all
 * operations: their event time is separate from the version of the write, and the version of a
 * removal may be below its write time.
 */
export function hasNoEventTime ({ version, stamp, operations }: Write): boolean {
  return version === stamp || operations !== undefined
}

/** Whether the write clears the whole record, as a delete or a replacement does. */
export function isClearing (
  { row, clears, operations }: Pick<WriteBody, 'row' | 'clears' | 'operations'>
): boolean {
  return operations === undefined && (clears === true || row.shape === NO_NAMES)
}

/** Whether the write does nothing but set fields. */
export function isPut (write: Write): boolean {
  const { row: { shape }, operations } = write
  return operations === undefined && !isClearing(write) && shape.set === shape.names.length
}

/** The fields that a write sets, unsets or operates on; not those that it ends by clearing. */
export function namesIn ({ row, operations }: WriteBody): readonly string[] {
  return operations?.map(({ field }) => field) ?? row.shape.names
}

/** Whether a second call would count again: it increments, without an id or a position. */
export function countsTwice ({ operations }: Pick<WriteBody, 'operations'>): boolean {
  return operations?.some(it => it.kind === 'increment' && it.retryUntil !== undefined) === true
}

/**
 * Whether the effect of the write depends on what its replica has seen, as for operations on a set.
 */
export function dependsOnReplica ({ operations }: Pick<WriteBody, 'operations'>): boolean {
  return operations?.some(({ kind }) => REPLICA_DEPENDENT_KINDS.has(kind)) === true
}

const REPLICA_DEPENDENT_KINDS: ReadonlySet<Operation['kind']> = new Set(['add', 'remove',
  'sequenced', 'edit'])

/** Marks a write as a retry, for use after an attempt that may have been applied. */
export function asRetry (write: Write): Write {
  if (write.operations === undefined || !countsTwice(write)) return write
  const operations = write.operations.map(it => ({ ...it, isRetry: true as const }))
  return { ...write, operations }
}

export interface WriteBody {
  /** The registers to set and to unset. NO_ROW for a delete, or for a write with operations. */
  readonly row: Row
  /** Whether the write replaces the record: fields that it does not set are deleted. */
  readonly clears?: boolean
  /** The time, in version units, from which the fields read as absent. */
  readonly expires?: number
  /** Operations on counters, sets and the other fields that are not registers. */
  readonly operations?: readonly Operation[]
  /**
   * The event time of a late event whose version was raised. It is set only within a shard
   * (registers.ts).
   */
  readonly late?: number
}

/** The parts of a write as they come from a caller or over the wire, unchecked. */
export interface RawBody {
  readonly fields?: unknown
  readonly unset?: unknown
  readonly clears?: boolean | undefined
  readonly expires?: number | undefined
  readonly operations?: unknown
}

/** @throws TypeError, ValueError, LimitError, which name the part that cannot be stored */
export function checkBody (
  { fields, unset, clears, expires, operations }: RawBody,
  limits: Limits
): WriteBody {
  if (operations !== undefined) {
    return { row: NO_ROW, operations: checkOperations(operations, limits) }
  }
  const set = fields === undefined || fields === null ? {} : checkFields(fields, limits)
  const row = rowOf(
    unset === undefined ? set : { ...set, ...undefinedFor(checkUnset(unset, set, limits)) }
  )
  if (row === NO_ROW) return { row }
  return {
    row,
    ...clears === true ? { clears } : {},
    ...expires === undefined ? {} : { expires }
  }
}

/**
 * The encoded values that unset these fields.
 * @throws TypeError if there are no names, since the result would be a delete
 */
export function unsetting (names: readonly string[]): Row {
  if (names.length === 0) throw new TypeError('an unset needs the name of a field')
  return { shape: shapeOf(names, 0), bytes: '' }
}

function undefinedFor (names: readonly string[]): Record<string, undefined> {
  return Object.fromEntries(names.map(name => [name, undefined]))
}

export function checkOperations (operations: unknown, limits: Limits): readonly Operation[] {
  if (!Array.isArray(operations) || operations.length === 0) {
    throw new TypeError('a write needs at least one operation')
  }
  if (operations.length > limits.maxClaimsPerEntry) {
    throw new LimitError(
      `${operations.length} operations in one write, at most ${limits.maxClaimsPerEntry} are ` +
        'allowed'
    )
  }
  const checked: Operation[] = []
  for (const operation of operations) checked.push(checkOperation(operation, limits))
  const bytes = checked.reduce(
    (sum, operation) => sum + kindOfOperation(operation.kind).sizeOf(operation),
    0
  )
  if (bytes > limits.maxSequencedBytes) {
    throw new LimitError(
      `sequenced values of about ${bytes} bytes in one write, at most ` +
        `${limits.maxSequencedBytes} are allowed`
    )
  }
  return checked
}

function checkOperation (operation: unknown, limits: Limits): Operation {
  const raw = operation as RawOperation
  const field = checkName(raw['field'], limits)
  const kind = findKindOfOperation(raw['kind'])
  if (kind === undefined) throw new TypeError(`${describe(raw['kind'])} is not an operation`)
  return kind.check(raw['kind'] as Operation['kind'], field, raw, limits)
}

/**
 * A write without options. `CheckedRow` (row/row.ts) explains why this is a class and not an object
 * literal.
 */
export class BareWrite implements Write {
  constructor (
    readonly key: string,
    readonly row: Row,
    readonly version: number,
    readonly stamp = version
  ) {}
}

/**
 * Whether the write must not be reordered after a later write of its process. Otherwise a later
 * removal would not find this add, or this unset would spare the field of a later operation.
 */
export function mustKeepOrder ({ operations, row: { shape } }: Write): boolean {
  return operations?.some(({ kind }) => kind === 'add') ?? shape.set < shape.names.length
}

/*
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
