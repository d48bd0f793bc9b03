/**
 * Encodes the operations on a counter, maximum or minimum as packed rows. A hot counter has
 * millions of operations, so they become objects only while they are being processed.
 *
 *   row   flags, first, last - first?, value, expires - first?, clock?, writer?, sequence?
 *
 * `first` and `clock` are deltas from the previous row, except in the first row of each `packRows`.
 * Two packed lists can therefore be concatenated.
 */
import { ByteReader, ByteWriter } from '../base/bytes.js'
import { isCount } from '../checks/decoded-values.js'

/**
 * How duplicates of an increment are recognized:
 *
 *   retry      by a number that Millpond assigned. It is dropped once the call has ended
 *   id         by the hash of an id, or the number of a call that was retried
 *   position   by the hash of a source partition, and the offset in it
 */
export const IDENTITIES = ['none', 'retry', 'id', 'position'] as const
export type IdentityKind = typeof IDENTITIES[number]

export interface Identity {
  readonly identity: IdentityKind
  readonly writer: number
  readonly sequence: number
}

/** One operation, or a span of compacted ones. */
export interface OperationRow extends Identity {
  /** The timestamps of its first and last operation. */
  readonly first: number
  readonly last: number
  readonly value: number
  /** The expiry time, or 0 for never. */
  readonly expires: number
  /** Whether the application gave an event time. */
  readonly isEvent: boolean
  /** Whether it was deleted or has expired. Then only its identity matters. */
  readonly isEnded: boolean
  /** In a summary: the clock of the entry that first had the operation. Otherwise 0. */
  readonly clock: number
}

const IDENTITY_MASK = 3
const IS_EVENT = 4
const IS_RELATIVE = 8
const HAS_CLOCK = 16
const EXPIRES = 32
const IS_FRACTION = 64
const IS_ENDED = 128
const IS_SPAN = 256
const ALL_FLAGS = 511

/** An upper bound on the size of a row. */
export const MAX_ROW_BYTES = 64

const float = new DataView(new ArrayBuffer(8))

/** @returns a string with one character for each byte */
export function packRows (rows: readonly OperationRow[]): string {
  const writer = ByteWriter.begin()
  let previous: OperationRow | undefined
  for (const row of rows) {
    const { first, last, value, expires, clock } = row
    const flags = flagsOf(row) | (previous === undefined ? 0 : IS_RELATIVE)
    writer.count(flags)
    writer.difference(first - (previous?.first ?? 0))
    if (last > first) writer.count(last - first)
    if ((flags & IS_FRACTION) === 0) writer.difference(value)
    else {
      float.setFloat64(0, value)
      writer.count(float.getUint32(0))
      writer.count(float.getUint32(4))
    }
    if (expires > 0) writer.difference(expires - first)
    if (clock > 0) writer.difference(clock - (previous?.clock ?? 0))
    if (row.identity !== 'none') {
      writer.count(row.writer)
      writer.count(row.sequence)
    }
    previous = row
  }
  return writer.endAsText()
}

function flagsOf (row: OperationRow): number {
  return IDENTITIES.indexOf(row.identity) | (row.isEvent ? IS_EVENT : 0) |
    (row.clock > 0 ? HAS_CLOCK : 0) | (row.expires > 0 ? EXPIRES : 0) |
    (Number.isSafeInteger(row.value) ? 0 : IS_FRACTION) | (row.isEnded ? IS_ENDED : 0) |
    (row.last > row.first ? IS_SPAN : 0)
}

export function unpackRows (packed: string): OperationRow[] {
  return readRows(Buffer.from(packed, 'latin1'))
}

/** @throws RangeError unless the bytes are valid rows */
export function readRows (bytes: Uint8Array): OperationRow[] {
  const reader = new ByteReader(bytes)
  const rows: OperationRow[] = []
  while (reader.left > 0) rows.push(readRow(reader, rows.at(-1)))
  return rows
}

function readRow (reader: ByteReader, before: OperationRow | undefined): OperationRow {
  const flags = reader.count()
  const previous = (flags & IS_RELATIVE) === 0 ? undefined : before
  const first = (previous?.first ?? 0) + reader.difference()
  const last = (flags & IS_SPAN) === 0 ? first : first + reader.count()
  const value = (flags & IS_FRACTION) === 0 ? reader.difference() : readFloat(reader)
  const expires = (flags & EXPIRES) === 0 ? 0 : first + reader.difference()
  const clock = (flags & HAS_CLOCK) === 0 ? 0 : (previous?.clock ?? 0) + reader.difference()
  const identity = IDENTITIES[flags & IDENTITY_MASK] as IdentityKind
  const writer = identity === 'none' ? 0 : reader.count()
  const sequence = identity === 'none' ? 0 : reader.count()
  if (
    flags > ALL_FLAGS || !isCount(first) || !isCount(last) || !isCount(expires) ||
    !isCount(clock) || !Number.isFinite(value)
  ) throw new RangeError('an operation is malformed')
  const [isEvent, isEnded] = [(flags & IS_EVENT) !== 0, (flags & IS_ENDED) !== 0]
  return { first, last, value, expires, isEvent, isEnded, clock, identity, writer, sequence }
}

function readFloat (reader: ByteReader): number {
  float.setUint32(0, reader.count())
  float.setUint32(4, reader.count())
  return float.getFloat64(0)
}

/** An operation without an event time, an expiry or an identity. */
export function plainRow (date: number, value: number): OperationRow {
  return {
    first: date,
    last: date,
    value,
    expires: 0,
    isEvent: false,
    isEnded: false,
    clock: 0,
    identity: 'none',
    writer: 0,
    sequence: 0
  }
}

/** Whether its identity is remembered after the operation was compacted, deleted or has expired. */
export function isRemembered ({ identity }: Identity): boolean {
  return identity === 'id' || identity === 'position'
}

export function isSameIdentity (a: Identity, b: Identity): boolean {
  return a.sequence === b.sequence && a.writer === b.writer && a.identity !== 'none' &&
    b.identity !== 'none'
}

/** A 32-bit hash for in-memory tables. */
export function hashOfIdentity ({ writer, sequence }: Omit<Identity, 'identity'>): number {
  const hash = Math.imul(Math.imul(writer | 0, 0x9e3779b1) ^ sequence, 0x85ebca6b)
  return Math.imul(hash ^ hash >>> 15, 0xc2b2ae35)
}
