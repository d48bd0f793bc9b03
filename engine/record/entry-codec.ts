/**
 * The encoding of an entry in an update (log/update.ts):
 *
 *   flags, key, lineage?, version - base, stamp - version?, written - version?, shape?, row?,
 *   extra?
 *
 *   flags     which parts follow, and whether the entry clears
 *   lineage   incarnation, clock and copy count of a copy. It does not count towards size limits
 *   extra     [expires, late, field states]
 *
 * Untrusted bytes can be unreadable for two reasons: they are invalid, or a newer release wrote
 * them. An unknown flag, element of `extra` or field state code indicates a newer release. That
 * case throws NewerReleaseError, because the operator of this node must learn of it.
 */
import { ByteReader, ByteWriter } from '../base/bytes.js'
import { decodePlain, encodeCbor } from '../base/cbor.js'
import { isCount, isIncarnation, isName } from '../checks/decoded-values.js'
import { NewerReleaseError } from '../errors.js'
import type { Dot, FieldStateTuple } from '../fields/kind.js'
import { addFieldState, codeOf, fieldStateOfCode, kindOf, NO_FIELD_STATES,
  type FieldState } from '../fields/registry.js'
import type { Limits } from '../limits.js'
import { NO_ROW, readRow, readShapes, ShapeTable, type Row } from '../row/row.js'
import { NO_NAMES, type Shape } from '../row/shape.js'
import { Entry, type Extra, type Lineage } from './entry.js'

/*
 * Each field state is encoded as [code, field, epoch, ...elements of its kind] (fields/kind.ts).
 */

export function tupleOf (fieldState: FieldState): FieldStateTuple {
  return [codeOf(fieldState), fieldState.field, fieldState.epoch,
    ...kindOf(fieldState).encode(fieldState)]
}

/**
 * Decodes tuples into field states, or returns null if they are invalid.
 * @param original the dot that identifies the states. A counter treats a copy as its original
 * @throws NewerReleaseError for an unknown code
 */
export function readFieldStates (
  tuples: readonly unknown[],
  key: string,
  dot: Dot,
  limits: Limits,
  original = dot
): readonly FieldState[] | null {
  const fieldStates: FieldState[] = []
  for (const tuple of tuples) {
    if (!isTuple(tuple, limits)) return null
    const [code, field] = tuple
    const known = fieldStateOfCode(code)
    if (known === undefined) {
      throw new NewerReleaseError({ incarnation: dot.of, clock: dot.clock, key, field, code })
    }
    const fieldState = known.kind.decode(known.claim, tuple, original, limits)
    if (fieldState === null) return null
    addFieldState(fieldStates, fieldState)
  }
  return fieldStates
}

/** Whether the value has the head that field states have in every release. */
function isTuple (raw: unknown, limits: Limits): raw is FieldStateTuple {
  return Array.isArray(raw) && raw.length >= 4 && isCount(raw[0]) && isName(raw[1], limits) &&
    isCount(raw[2])
}

const CLEARS = 1
const HAS_STAMP = 2
const HAS_ROW = 4
const HAS_EXTRA = 8
const IS_COPY = 16
const HAS_WRITTEN = 32
const ALL_FLAGS = 63
const PARTS_OF_EXTRA = 3

export function writeEntry (
  writer: ByteWriter,
  entry: Entry,
  base: number,
  shapes: ShapeTable
): void {
  const { key, version, stamp, clears, shape, extra, copied } = entry
  const hasRow = shape !== NO_NAMES
  const hasExtra = extra !== null && hasContent(extra)
  writer.byte(
    (clears ? CLEARS : 0) | (stamp === version ? 0 : HAS_STAMP) | (hasRow ? HAS_ROW : 0) |
      (hasExtra ? HAS_EXTRA : 0) | (copied === null ? 0 : IS_COPY) |
      (extra?.written === undefined ? 0 : HAS_WRITTEN)
  )
  writer.text(key)
  if (copied !== null) writeLineage(writer, copied)
  writer.difference(version - base)
  if (stamp !== version) writer.difference(stamp - version)
  if (extra?.written !== undefined) writer.difference(extra.written - version)
  if (hasRow) shapes.writeRow(writer, entry)
  if (hasExtra) {
    const { expires, late, fieldStates } = extra
    writer.bytes(encodeCbor([expires, late, fieldStates.map(tupleOf)]))
  }
}

/** Encodes an entry on its own, together with its field names. */
export function encodeEntry (entry: Entry): Uint8Array {
  const shapes = new ShapeTable()
  shapes.add(entry.shape)
  const writer = ByteWriter.begin()
  shapes.write(writer)
  writeEntry(writer, entry, 0, shapes)
  return writer.end()
}

/**
 * Reverses encodeEntry, or returns null if the bytes are invalid. @throws the errors of readEntry
 */
export function decodeEntry (bytes: Uint8Array, dot: Dot, limits: Limits): Entry | null {
  const reader = new ByteReader(bytes)
  const entry = readEntry(reader, dot, 0, readShapes(reader, limits), limits)
  return reader.left === 0 ? entry : null
}

/**
 * Reads an entry, or returns null if the bytes are invalid.
 * @throws RangeError if they are truncated; NewerReleaseError if a newer release wrote them
 */
export function readEntry (
  reader: ByteReader,
  dot: Dot,
  base: number,
  shapes: readonly Shape[],
  limits: Limits
): Entry | null {
  const before = reader.left
  const flags = reader.byte()
  const key = reader.text()
  if (key.length === 0 || key.length > limits.maxKeyBytes) return null
  if (flags > ALL_FLAGS) {
    throw new NewerReleaseError({ incarnation: dot.of, clock: dot.clock, key, marks: flags })
  }
  const keyBytes = before - reader.left
  const copied = (flags & IS_COPY) === 0 ? null : readLineage(reader)
  const rest = reader.left
  const version = base + reader.difference()
  const stamp = (flags & HAS_STAMP) === 0 ? version : version + reader.difference()
  const written = (flags & HAS_WRITTEN) === 0 ? undefined : version + reader.difference()
  if (!isCount(version) || !isCount(stamp) || !isCount(written ?? 0)) return null
  const clears = (flags & CLEARS) !== 0
  const entry = new Entry(key, version, stamp, NO_ROW, clears, dot.of, dot.clock)
  const row = (flags & HAS_ROW) === 0 ? entry : readRow(reader, shapes, limits, entry)
  if (row === null) return null
  const extra = (flags & HAS_EXTRA) !== 0
    ? readExtra(reader.bytes(), key, dot, copied ?? dot, limits)
    : row.shape.set < row.shape.names.length
    ? { expires: 0, late: 0, fieldStates: NO_FIELD_STATES }
    : null
  if (extra === undefined || !isConsistent(row, clears, extra)) return null
  if (keyBytes + rest - reader.left > limits.maxEntryBytes) return null
  if (written !== undefined) {
    entry.extra = { expires: 0, late: 0, fieldStates: NO_FIELD_STATES, ...extra, written }
  } else if (extra !== null) entry.extra = extra
  if (copied !== null) entry.copied = copied
  return entry
}

function writeLineage (writer: ByteWriter, { of, clock, copies }: Lineage): void {
  for (const number of [of, clock, copies]) writer.count(number)
}

/** @throws RangeError */
function readLineage (reader: ByteReader): Lineage {
  const lineage = { of: reader.count(), clock: reader.count(), copies: reader.count() }
  if (isIncarnation(lineage.of) && lineage.copies > 0) return lineage
  throw new RangeError('a copied entry does not name its original')
}

/** Returns the key of the next entry without advancing the reader. @throws RangeError */
export function peekKey (reader: ByteReader): string {
  const { left } = reader
  reader.byte()
  const key = reader.text()
  reader.backTo(left)
  return key
}

/** Skips an entry without decoding it. @throws RangeError if the bytes are truncated */
export function skipEntry (reader: ByteReader): void {
  const flags = reader.byte()
  if (flags > ALL_FLAGS) throw new RangeError(`an entry has invalid flags: ${flags}`)
  reader.chunk()
  if ((flags & IS_COPY) !== 0) readLineage(reader)
  reader.difference()
  if ((flags & HAS_STAMP) !== 0) reader.difference()
  if ((flags & HAS_WRITTEN) !== 0) reader.difference()
  if ((flags & HAS_ROW) !== 0) {
    reader.count()
    reader.chunk()
  }
  if ((flags & HAS_EXTRA) !== 0) reader.chunk()
}

/** Returns undefined if the bytes are invalid. */
function readExtra (
  bytes: Uint8Array,
  key: string,
  dot: Dot,
  original: Dot,
  limits: Limits
): Extra | undefined {
  const raw = decodePlain(bytes, limits.maxValueDepth + 4)
  if (!Array.isArray(raw) || raw.length < PARTS_OF_EXTRA) return undefined
  const [expires, late, tuples] = raw as unknown[]
  if (
    !isCount(expires) || !isCount(late) || !Array.isArray(tuples) ||
    tuples.length > limits.maxClaimsPerEntry
  ) return undefined
  if (raw.length > PARTS_OF_EXTRA) {
    throw new NewerReleaseError({ incarnation: dot.of, clock: dot.clock, key, parts: raw.length })
  }
  const fieldStates = tuples.length === 0
    ? NO_FIELD_STATES
    : readFieldStates(tuples, key, dot, limits, original)
  const extra = fieldStates === null ? undefined : { expires, late, fieldStates }
  return extra !== undefined && hasContent(extra) ? extra : undefined
}

/** Whether one write could have produced this combination of parts. */
function isConsistent ({ shape: { names } }: Row, clears: boolean, extra: Extra | null): boolean {
  return extra !== null && extra.fieldStates.length > 0
    ? names.length === 0 && !clears && extra.expires === 0
    : names.length > 0 || clears
}

/** An entry that has lost all its unsets keeps an empty Extra, which is not encoded. */
function hasContent ({ expires, late, fieldStates }: Extra): boolean {
  return expires > 0 || late > 0 || fieldStates.length > 0
}
