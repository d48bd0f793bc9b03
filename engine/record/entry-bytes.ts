/**
 * Entries as bytes of an update (log/update.ts):
 *
 *   marks, key, lineage?, version - base, stamp - version?, written - version?, shape?, row?,
 *   extra?
 *
 *   marks   what follows, and whether the entry clears
 *   lineage of a copy: incarnation, clock, copies. It counts for no bound of an entry
 *   extra   [expires, late, claims]; claims are [code, field, epoch, ...what its kind adds] each
 *
 * Two things can be wrong with bytes from outside: no writer could have made them, or a writer of a
 * newer release did. The second is told by a mark, a part of an extra or a code of a claim that is
 * not known here. It is thrown, because the operator of this node has to hear of it.
 */
import { decodePlain, encodeCbor } from '../bytes/cbor.js'
import { isCount, isIncarnation } from '../checks/decoded-values.js'
import { NewerReleaseError } from '../errors.js'
import { NO_CLAIMS } from '../fields/claims.js'
import type { Dot } from '../fields/kind.js'
import type { Limits } from '../limits.js'
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import { NO_ROW, type Row } from '../row/row.js'
import { NO_NAMES, type Shape } from '../row/shape.js'
import { readRow, readShapes, ShapeTable } from '../row/shape-table.js'
import { readClaims, tupleOf } from './claim-tuples.js'
import { Entry, type Extra, type Lineage } from './entry.js'

const CLEARS = 1
const HAS_STAMP = 2
const HAS_ROW = 4
const HAS_EXTRA = 8
const IS_COPY = 16
const HAS_WRITTEN = 32
const ALL_MARKS = 63
const PARTS_OF_EXTRA = 3

export function writeEntry (
  writer: ByteWriter,
  entry: Entry,
  base: number,
  shapes: ShapeTable
): void {
  const { key, version, stamp, clears, shape, extra, copied } = entry
  const hasRow = shape !== NO_NAMES
  const hasExtra = extra !== null && saysSomething(extra)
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
    const { expires, late, claims } = extra
    writer.bytes(encodeCbor([expires, late, claims.map(tupleOf)]))
  }
}

/** An entry as a piece of its own, with the names of its fields. */
export function encodeEntry (entry: Entry): Uint8Array {
  const shapes = new ShapeTable()
  shapes.add(entry.shape)
  const writer = ByteWriter.begin()
  shapes.write(writer)
  writeEntry(writer, entry, 0, shapes)
  return writer.end()
}

/** The entry that encodeEntry was given, or null. @throws as readEntry */
export function decodeEntry (bytes: Uint8Array, dot: Dot, limits: Limits): Entry | null {
  const reader = new ByteReader(bytes)
  const entry = readEntry(reader, dot, 0, readShapes(reader, limits), limits)
  return reader.left === 0 ? entry : null
}

/**
 * The entry, or null when no writer could have made the bytes.
 * @throws RangeError when they end too early; NewerReleaseError when a newer release made them
 */
export function readEntry (
  reader: ByteReader,
  dot: Dot,
  base: number,
  shapes: readonly Shape[],
  limits: Limits
): Entry | null {
  const before = reader.left
  const marks = reader.byte()
  const key = reader.text()
  if (key.length === 0 || key.length > limits.maxKeyBytes) return null
  if (marks > ALL_MARKS) {
    throw new NewerReleaseError({ incarnation: dot.of, clock: dot.clock, key, marks })
  }
  const keyBytes = before - reader.left
  const copied = (marks & IS_COPY) === 0 ? null : readLineage(reader)
  const rest = reader.left
  const version = base + reader.difference()
  const stamp = (marks & HAS_STAMP) === 0 ? version : version + reader.difference()
  const written = (marks & HAS_WRITTEN) === 0 ? undefined : version + reader.difference()
  if (!isCount(version) || !isCount(stamp) || !isCount(written ?? 0)) return null
  const clears = (marks & CLEARS) !== 0
  const entry = new Entry(key, version, stamp, NO_ROW, clears, dot.of, dot.clock)
  const row = (marks & HAS_ROW) === 0 ? entry : readRow(reader, shapes, limits, entry)
  if (row === null) return null
  const extra = (marks & HAS_EXTRA) !== 0
    ? readExtra(reader.bytes(), key, dot, copied ?? dot, limits)
    : row.shape.set < row.shape.names.length
    ? { expires: 0, late: 0, claims: NO_CLAIMS }
    : null
  if (extra === undefined || !isWhole(row, clears, extra)) return null
  if (keyBytes + rest - reader.left > limits.maxEntryBytes) return null
  if (written !== undefined) {
    entry.extra = { expires: 0, late: 0, claims: NO_CLAIMS, ...extra, written }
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

/** The key of the next entry, which stays unread. @throws RangeError */
export function keyAhead (reader: ByteReader): string {
  const { left } = reader
  reader.byte()
  const key = reader.text()
  reader.backTo(left)
  return key
}

/** Goes past an entry by its lengths. @throws RangeError when the bytes end too early */
export function skipEntry (reader: ByteReader): void {
  const marks = reader.byte()
  if (marks > ALL_MARKS) throw new RangeError(`an entry has invalid flags: ${marks}`)
  reader.piece()
  if ((marks & IS_COPY) !== 0) readLineage(reader)
  reader.difference()
  if ((marks & HAS_STAMP) !== 0) reader.difference()
  if ((marks & HAS_WRITTEN) !== 0) reader.difference()
  if ((marks & HAS_ROW) !== 0) {
    reader.count()
    reader.piece()
  }
  if ((marks & HAS_EXTRA) !== 0) reader.piece()
}

/** Undefined when no writer could have made it. */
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
  const claims = tuples.length === 0 ? NO_CLAIMS : readClaims(tuples, key, dot, limits, original)
  const extra = claims === null ? undefined : { expires, late, claims }
  return extra !== undefined && saysSomething(extra) ? extra : undefined
}

/** Whether the parts are those of one write. */
function isWhole ({ shape: { names } }: Row, clears: boolean, extra: Extra | null): boolean {
  return extra !== null && extra.claims.length > 0
    ? names.length === 0 && !clears && extra.expires === 0
    : names.length > 0 || clears
}

/** An entry that has lost all that it unset keeps an extra which says nothing. */
function saysSomething ({ expires, late, claims }: Extra): boolean {
  return expires > 0 || late > 0 || claims.length > 0
}
