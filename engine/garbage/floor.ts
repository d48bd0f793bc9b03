/**
 * The GC horizon of a shard: what is remembered of tombstones that were purged.
 *
 *   below     a state vector above all their dots
 *   writer summaries      the retired incarnations that `below` names together (eras.ts)
 *   archive   for each deleted name, a hash and the date of its tombstone (archive/archive.ts). An
 *             event older than that is known to be deleted. A reader who saw the tombstone is never
 *             shown the record in an older version
 *   sketch    of the deletes that an earlier release had forgotten (grave-sketch.ts). An event
 *             older than its cell may be deleted (write/forgotten-deletes.ts)
 */
import { archiveOf, assertReadable, EMPTY_ARCHIVE, findTombstone, isEmpty, joinArchives, rowsAfter,
  type TombstoneArchive } from '../archive/archive.js'
import { BEFORE_ALL, bytesOfTable, isAfter, readTable, tableOf, type CompactedTombstone,
  type Timestamped } from '../archive/table.js'
import { hash32, hashOfText } from '../base/hash.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { covers, decodeStateVector, encodeStateVector, join,
  type StateVector } from '../base/state-vector.js'
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import { isAggregate, rowsOf } from '../fields/aggregate-claims.js'
import { kindOf } from '../fields/lookup.js'
import type { Limits } from '../limits.js'
import type { Entry } from '../record/entry.js'
import { fieldStatesOf } from '../record/record.js'
import { routeOf } from '../topology/topology.js'
import { endInWriterSummaries, joinWriterSummaries, NO_WRITER_SUMMARIES, readWriterSummaries, withoutMembers, writeWriterSummaries,
  type WriterSummaries } from './eras.js'
import { isShortHash, joinSketches, newestSketched, NO_SKETCH, readSketch, sketchedVersion,
  sketchOf, writeSketch, type TombstoneSketch } from './grave-sketch.js'
import { rowOfIdentity } from './identities.js'
import { hashOfSequenced, rowOfRemoval } from './removals.js'

export interface Horizon {
  readonly below: StateVector
  readonly eras: WriterSummaries
  readonly archive: TombstoneArchive
  readonly sketch: TombstoneSketch
  /** The greatest version in the sketch; 0 where that is empty. */
  readonly forgotten: number
  /** The greatest version of a purged tombstone. */
  readonly newest: number
}

/**
 * A GC horizon without its compacted tombstones. It is enough to decide who needs a full resync,
 * and whether an event is newer than all purged tombstones.
 */
export type HorizonBounds = Pick<Horizon, 'below' | 'eras' | 'newest'>

export function horizonBoundsOf ({ below, eras, newest }: HorizonBounds): HorizonBounds {
  return { below, eras, newest }
}

/** The state vector of a shard, and the GC horizon that lists the members of its summaries. */
export interface SeenAbove {
  readonly known: StateVector
  readonly horizon: HorizonBounds
}

const NUL = '\u0000'
/**
 * The field name of a compacted tombstone which records that some field of the record was unset. No
 * real field has an empty name.
 */
const ANY_FIELD = ''
const NO_TIMESTAMP: Timestamped = { version: -1, stamp: -1 }
const SECOND = 1000 * VERSION_UNITS_PER_MS

export const NO_HORIZON: Horizon = {
  below: new Map(),
  eras: NO_WRITER_SUMMARIES,
  archive: EMPTY_ARCHIVE,
  sketch: NO_SKETCH,
  forgotten: 0,
  newest: 0
}

/**
 * Whether a replica or reader that has seen this much can catch up incrementally on a shard with
 * this GC horizon. If not, it needs a full resync.
 */
export function canPatch ({ below }: HorizonBounds, seen: StateVector): boolean {
  return covers(seen, below)
}

/** Whether a shard has seen all of a vector, which may predate its latest writer summaries. */
export function hasSeen ({ known, horizon }: SeenAbove, vector: StateVector): boolean {
  return covers(known, vector) || covers(known, withoutMembers(horizon.eras, vector))
}

/** Up to which clock an incarnation lies below the GC horizon. */
export function endBelow ({ below, eras }: HorizonBounds, incarnation: number): number {
  return below.get(incarnation) ?? endInWriterSummaries(eras, incarnation)
}

export function joinHorizons (a: Horizon, b: Horizon, limits: Limits): Horizon {
  const sketch = joinSketches(a.sketch, b.sketch)
  const writerSummaries = joinWriterSummaries(a.eras, b.eras)
  return {
    below: withoutMembers(writerSummaries, join(a.below, b.below)),
    eras: writerSummaries.length > limits.maxEras ? writerSummaries.slice(-limits.maxEras) : writerSummaries,
    archive: joinArchives(a.archive, b.archive),
    sketch,
    forgotten: sketch === a.sketch ? a.forgotten : newestSketched(sketch),
    newest: Math.max(a.newest, b.newest)
  }
}

/**
 * Builds the GC horizon of exactly these tombstones. If a tombstone's version was raised
 * (late-writes.ts), it says nothing about the events that it hid, so it goes into the sketch.
 * @param purgedAt the time from which the retention of an entry's compacted tombstone counts
 */
export function horizonOf (
  dropped: readonly Entry[],
  purgedAt: (entry: Entry) => number = ({ writtenAt }) => writtenAt
): Horizon {
  const below = new Map<number, number>()
  const [rows, raised]: [CompactedTombstone[], CompactedTombstone[]] = [[], []]
  let newest = 0
  for (const entry of dropped) {
    const { key, incarnation, clock, version, stamp, clears, shape, extra } = entry
    below.set(incarnation, Math.max(clock + 1, below.get(incarnation) ?? 0))
    newest = Math.max(newest, version)
    const origin = {
      sinceS: Math.ceil(purgedAt(entry) / SECOND),
      route: routeOf(key),
      ...isExpiry(entry) && { isExpiry: true as const }
    }
    const rowFor = (field?: string) => ({ hash: hashOf(key, field), version, stamp, ...origin })
    rows.push(clears ? rowFor() : rowFor(ANY_FIELD))
    const into = extra !== null && extra.late > 0 ? raised : rows
    for (const field of clears ? [] : shape.names) into.push(rowFor(field))
    for (const fieldState of fieldStatesOf(entry)) {
      const removal = rowOfRemoval(key, fieldState)
      if (removal !== undefined) rows.push({ ...removal, ...origin })
      for (const row of isAggregate(fieldState) ? rowsOf(fieldState) : []) {
        rows.push({ ...rowOfIdentity(key, fieldState.field, row), ...origin })
      }
    }
  }
  const [archive, sketch] = [archiveOf(tableOf(rows)), sketchOf(raised)]
  return { below, eras: NO_WRITER_SUMMARIES, archive, sketch, forgotten: newestSketched(sketch), newest }
}

/** Whether a tombstone deletes nothing: it ends what has expired, or only has identities. */
function isExpiry ({ extra }: Entry): boolean {
  if (extra === null) return false
  const { expires, fieldStates } = extra
  return fieldStates.length === 0 ? expires > 0 : fieldStates.every(it => kindOf(it).name === 'counter')
}

/** @throws StoreError if a tombstone that a write to these fields may need cannot be read now */
export function assertTombstonesReadable (
  { archive }: Horizon,
  key: string,
  fields: readonly string[],
  areSequenced: boolean
): void {
  for (const field of [undefined, ...fields]) assertReadable(archive, hashOf(key, field))
  for (const field of areSequenced ? fields : []) {
    assertReadable(archive, hashOfSequenced(key, field))
  }
}

/**
 * The version of the purged tombstone of a record or one of its fields, or -1 if none is archived.
 */
export function purgedVersionOf (horizon: Horizon, key: string, field?: string): number {
  return purgedTimestampOf(horizon, key, field).version
}

/**
 * The version and stamp of the latest compacted tombstone of a record or field. Both -1 for none.
 */
export function purgedTimestampOf ({ archive }: Horizon, key: string, field?: string): Timestamped {
  if (isEmpty(archive)) return NO_TIMESTAMP
  const ofRecord = timestampOfName(archive, key)
  const ofField = field === undefined ? NO_TIMESTAMP : timestampOfName(archive, key, field)
  const { version, stamp } = isAfter(ofField, ofRecord) ? ofField : ofRecord
  return { version, stamp }
}

/** Whether the compacted tombstone of a record is that of an expiry, and will be forgotten. */
export function hasOnlyExpired ({ archive }: Horizon, key: string): boolean {
  return findTombstone(archive, hashOf(key))?.isExpiry === true
}

function timestampOfName (archive: TombstoneArchive, key: string, field?: string): Timestamped {
  const found = findTombstone(archive, hashOf(key, field)) ?? NO_TIMESTAMP
  if (!hasShortHashes(archive)) return found
  const migrated = findTombstone(archive, shortHashOf(key, field)) ?? NO_TIMESTAMP
  return isAfter(migrated, found) ? migrated : found
}

/** Short hashes sort before all others, so only the first rows are checked. */
function hasShortHashes ({ tables, pages }: TombstoneArchive): boolean {
  return tables.some(({ rows }) => rows.getUint32(0) === 0) ||
    (pages !== undefined && isShortHash(pages.firstHashes[0] as bigint))
}

/** Whether a purged tombstone would have hidden this field of an entry or a write (SPEC E3). */
export function isPurged (
  horizon: Horizon,
  written: Timestamped & Pick<Entry, 'key'>,
  field: string
): boolean {
  return isAfter(purgedTimestampOf(horizon, written.key, field), written)
}

/** An upper bound on the versions of the field's tombstones in the sketch, or -1 for none. */
export function forgottenOf ({ sketch }: Horizon, key: string, field: string): number {
  if (sketch.cells.length === 0) return -1
  return Math.max(sketchedVersion(sketch, hashOf(key)), sketchedVersion(sketch, hashOf(key, field)))
}

/**
 * An upper bound on the versions of the field's purged tombstones, and so the epoch for a new state
 * of the field. `newest` would be a worse epoch, because it may come from any record, and from a
 * writer whose clock is ahead. A delete by a writer whose clock is behind would then not end the
 * state.
 */
export function lastDropped (horizon: Horizon, key: string, field: string): number {
  return Math.max(0, purgedVersionOf(horizon, key, field), forgottenOf(horizon, key, field))
}

/** The greatest version that the archived tombstones of a record had, or -1 for none. */
export function lastArchivedVersion (horizon: Horizon, key: string): number {
  return purgedVersionOf(horizon, key, ANY_FIELD)
}

/** An upper bound on the versions of the record's purged tombstones, of any field. 0 for none. */
export function lastPurged (horizon: Horizon, key: string): number {
  return lastDropped(horizon, key, ANY_FIELD)
}

/** Like lastPurged, but only for the tombstones in the sketch. -1 for none. */
export function lastForgotten (horizon: Horizon, key: string): number {
  return forgottenOf(horizon, key, ANY_FIELD)
}

/**
 * Two names may share a hash, with a chance of one in 2^64 per compacted tombstone. An event of one
 * name then counts as deleted if it is older than the tombstone of the other. If a field already
 * has live states that are older than the tombstone, the tombstone is known to belong to another
 * name (merging.ts).
 *
 * This must not be the hash that routes keys, with any seed, because the keys of one shard agree in
 * part of that hash.
 */
function hashOf (key: string, field?: string): bigint {
  // Without escaping, a key that contains NUL would collide with a key and a field.
  const name = key.includes(NUL) ? `${NUL}${key.length}${NUL}${key}` : key
  return hashOfText(field === undefined ? name : `${name}${NUL}${field}`)
}

/** The hash that tombstones have in a store of schema 1, and keep when it is migrated. */
function shortHashOf (key: string, field?: string): bigint {
  return BigInt(hash32(field === undefined ? key : `${key}${NUL}${field}`))
}

/**
 * Encodes [state vector, newest, compacted tombstones, sketch, writer summaries].
 * @throws StoreError if the pages of the archive cannot be read
 */
export function encodeHorizon ({ below, eras, archive, sketch, newest }: Horizon): Uint8Array {
  const rows = bytesOfTable(rowsAfter(archive, BEFORE_ALL))
  const writer = ByteWriter.begin()
  writer.bytes(encodeStateVector(below))
  writer.count(newest)
  writer.bytes(rows)
  writeSketch(writer, sketch)
  writeWriterSummaries(writer, eras)
  return writer.end()
}

/** @throws RangeError when the bytes are not one canonical GC horizon within limits */
export function decodeHorizon (bytes: Uint8Array, limits: Limits): Horizon {
  const reader = new ByteReader(bytes)
  const below = decodeStateVector(reader.bytes(), limits)
  const newest = reader.count()
  const archive = archiveOf(readTable(reader.bytes()))
  const sketch = readSketch(reader)
  const eras = readWriterSummaries(reader, limits)
  return { below, eras, archive, sketch, forgotten: newestSketched(sketch), newest }
}
