/**
 * The floor of a shard: what is remembered of tombstones that were purged.
 *
 *   below     a state vector above all their dots
 *   eras      the retired incarnations that `below` names together (eras.ts)
 *   archive   for each deleted name, a hash and the date of its tombstone (archive/archive.ts). An
 *             event older than that is known to be deleted. A reader who saw the tombstone is never
 *             shown the record in an older version
 *   sketch    of the deletes that an earlier release had forgotten (grave-sketch.ts). An event
 *             older than its cell may be deleted (write/forgotten-deletes.ts)
 */
import { archiveOf, assertReadable, EMPTY_ARCHIVE, findTombstone, isEmpty, joinArchives, rowsAfter,
  type TombstoneArchive } from '../archive/archive.js'
import { BEFORE_ALL, bytesOfTable, isAfter, readTable, tableOf, type CompactedTombstone,
  type Dated } from '../archive/table.js'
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
import { claimsOf } from '../record/record.js'
import { routeOf } from '../topology/topology.js'
import { endInEras, joinEras, NO_ERAS, readEras, withoutMembers, writeEras,
  type Eras } from './eras.js'
import { isShortHash, joinSketches, newestSketched, NO_SKETCH, readSketch, sketchedVersion,
  sketchOf, writeSketch, type GraveSketch } from './grave-sketch.js'
import { rowOfIdentity } from './identities.js'
import { hashOfSequenced, rowOfRemoval } from './removals.js'

export interface Floor {
  readonly below: StateVector
  readonly eras: Eras
  readonly archive: TombstoneArchive
  readonly sketch: GraveSketch
  /** The greatest version in the sketch; 0 where that is empty. */
  readonly forgotten: number
  /** The greatest version of a dropped tombstone. */
  readonly newest: number
}

/** A floor without its graves. It tells who has to be reset, and which events are above all. */
export type FloorMarks = Pick<Floor, 'below' | 'eras' | 'newest'>

export function marksOf ({ below, eras, newest }: FloorMarks): FloorMarks {
  return { below, eras, newest }
}

/** All that a shard has seen, and the floor that explains the eras in it. */
export interface SeenAbove {
  readonly known: StateVector
  readonly floor: FloorMarks
}

const NUL = '\u0000'
/** Stands in a grave for a record of which some field was unset. No field has an empty name. */
const SHOWN = ''
const NO_DATE: Dated = { version: -1, stamp: -1 }
const SECOND = 1000 * VERSION_UNITS_PER_MS

export const NO_FLOOR: Floor = {
  below: new Map(),
  eras: NO_ERAS,
  archive: EMPTY_ARCHIVE,
  sketch: NO_SKETCH,
  forgotten: 0,
  newest: 0
}

/**
 * Whether a replica or reader that has seen this much can be told the rest of a shard with this
 * floor. If not, it has to be reset.
 */
export function canPatch ({ below }: FloorMarks, seen: StateVector): boolean {
  return covers(seen, below)
}

/** Whether a shard has seen all of a vector, which may be from before its last eras. */
export function hasSeen ({ known, floor }: SeenAbove, vector: StateVector): boolean {
  return covers(known, vector) || covers(known, withoutMembers(floor.eras, vector))
}

/** Up to which clock an incarnation lies below the floor. */
export function endBelow ({ below, eras }: FloorMarks, incarnation: number): number {
  return below.get(incarnation) ?? endInEras(eras, incarnation)
}

export function joinFloors (a: Floor, b: Floor, limits: Limits): Floor {
  const sketch = joinSketches(a.sketch, b.sketch)
  const eras = joinEras(a.eras, b.eras)
  return {
    below: withoutMembers(eras, join(a.below, b.below)),
    eras: eras.length > limits.maxEras ? eras.slice(-limits.maxEras) : eras,
    archive: joinArchives(a.archive, b.archive),
    sketch,
    forgotten: sketch === a.sketch ? a.forgotten : newestSketched(sketch),
    newest: Math.max(a.newest, b.newest)
  }
}

/**
 * The floor above these tombstones, and above nothing else. The version of one that was raised says
 * nothing about the events that it hid (late-writes.ts): it counts as forgotten.
 * @param buriedAt the version-time from which the grave of a tombstone is remembered
 */
export function floorOf (
  dropped: readonly Entry[],
  buriedAt: (entry: Entry) => number = ({ writtenAt }) => writtenAt
): Floor {
  const below = new Map<number, number>()
  const [rows, raised]: [CompactedTombstone[], CompactedTombstone[]] = [[], []]
  let newest = 0
  for (const entry of dropped) {
    const { key, incarnation, clock, version, stamp, clears, shape, extra } = entry
    below.set(incarnation, Math.max(clock + 1, below.get(incarnation) ?? 0))
    newest = Math.max(newest, version)
    const origin = {
      sinceS: Math.ceil(buriedAt(entry) / SECOND),
      route: routeOf(key),
      ...isExpiry(entry) && { isExpiry: true as const }
    }
    const rowFor = (field?: string) => ({ hash: hashOf(key, field), version, stamp, ...origin })
    rows.push(clears ? rowFor() : rowFor(SHOWN))
    const into = extra !== null && extra.late > 0 ? raised : rows
    for (const field of clears ? [] : shape.names) into.push(rowFor(field))
    for (const claim of claimsOf(entry)) {
      const removal = rowOfRemoval(key, claim)
      if (removal !== undefined) rows.push({ ...removal, ...origin })
      for (const row of isAggregate(claim) ? rowsOf(claim) : []) {
        rows.push({ ...rowOfIdentity(key, claim.field, row), ...origin })
      }
    }
  }
  const [archive, sketch] = [archiveOf(tableOf(rows)), sketchOf(raised)]
  return { below, eras: NO_ERAS, archive, sketch, forgotten: newestSketched(sketch), newest }
}

/** Whether a tombstone deletes nothing: it ends what has expired, or only has identities. */
function isExpiry ({ extra }: Entry): boolean {
  if (extra === null) return false
  const { expires, claims } = extra
  return claims.length === 0 ? expires > 0 : claims.every(it => kindOf(it).name === 'counter')
}

/** @throws StoreError if a tombstone that a write to these fields may need cannot be read now */
export function assertTombstonesReadable (
  { archive }: Floor,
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
 * The version of the dropped tombstone of a record, or of one of its fields; -1 when no grave of it
 * is remembered.
 */
export function graveOf (floor: Floor, key: string, field?: string): number {
  return purgedDateOf(floor, key, field).version
}

/** The date of the latest compacted tombstone of a record or its field; -1 in both for none. */
export function purgedDateOf ({ archive }: Floor, key: string, field?: string): Dated {
  if (isEmpty(archive)) return NO_DATE
  const ofRecord = dateOfName(archive, key)
  const ofField = field === undefined ? NO_DATE : dateOfName(archive, key, field)
  const { version, stamp } = isAfter(ofField, ofRecord) ? ofField : ofRecord
  return { version, stamp }
}

/** Whether the compacted tombstone of a record is that of an expiry, and will be forgotten. */
export function hasOnlyExpired ({ archive }: Floor, key: string): boolean {
  return findTombstone(archive, hashOf(key))?.isExpiry === true
}

function dateOfName (archive: TombstoneArchive, key: string, field?: string): Dated {
  const found = findTombstone(archive, hashOf(key, field)) ?? NO_DATE
  if (!hasShortHashes(archive)) return found
  const migrated = findTombstone(archive, shortHashOf(key, field)) ?? NO_DATE
  return isAfter(migrated, found) ? migrated : found
}

/** They sort before all others. */
function hasShortHashes ({ tables, pages }: TombstoneArchive): boolean {
  return tables.some(({ rows }) => rows.getUint32(0) === 0) ||
    (pages !== undefined && isShortHash(pages.firstHashes[0] as bigint))
}

/** Whether a dropped tombstone would have hidden this field of an entry or a write (SPEC E3). */
export function isBuried (
  floor: Floor,
  written: Dated & Pick<Entry, 'key'>,
  field: string
): boolean {
  return isAfter(purgedDateOf(floor, written.key, field), written)
}

/** A version that no forgotten tombstone of the field exceeds; -1 where it had none. */
export function forgottenOf ({ sketch }: Floor, key: string, field: string): number {
  if (sketch.cells.length === 0) return -1
  return Math.max(sketchedVersion(sketch, hashOf(key)), sketchedVersion(sketch, hashOf(key, field)))
}

/**
 * A version that no dropped tombstone of the field exceeds: the epoch for a new claim on it.
 * `newest` would be a worse epoch, because it may come from any record, and from a writer whose
 * clock is ahead. A delete by a writer whose clock is behind would then not end the claim.
 */
export function lastDropped (floor: Floor, key: string, field: string): number {
  return Math.max(0, graveOf(floor, key, field), forgottenOf(floor, key, field))
}

/**
 * The greatest version that dropped tombstones gave a record, as far as graves are remembered;
 * -1 for none.
 */
export function shownVersion (floor: Floor, key: string): number {
  return graveOf(floor, key, SHOWN)
}

/** A version that no dropped tombstone of the record exceeds, of whatever field; 0 for none. */
export function lastBuried (floor: Floor, key: string): number {
  return lastDropped(floor, key, SHOWN)
}

/** The same of forgotten tombstones alone; -1 for none. */
export function lastForgotten (floor: Floor, key: string): number {
  return forgottenOf(floor, key, SHOWN)
}

/**
 * Two names may share a hash. Then an event of one name counts as deleted if it is older than the
 * grave of the other: for each grave a chance of one in 2^64. Where claims of a field that are
 * older than the grave live already, it is known to be of another name (merging.ts).
 *
 * The hash must not be the one that routes keys, with whatever seed: the keys of one shard agree in
 * a part of that one.
 */
function hashOf (key: string, field?: string): bigint {
  // A key with NUL in it would pass for a key and a field.
  const name = key.includes(NUL) ? `${NUL}${key.length}${NUL}${key}` : key
  return hashOfText(field === undefined ? name : `${name}${NUL}${field}`)
}

/** The hash that tombstones have in a store of schema 1, and keep when it is migrated. */
function shortHashOf (key: string, field?: string): bigint {
  return BigInt(hash32(field === undefined ? key : `${key}${NUL}${field}`))
}

/** [state vector, newest, compacted tombstones, sketch, eras]. @throws StoreError for pages */
export function encodeFloor ({ below, eras, archive, sketch, newest }: Floor): Uint8Array {
  const rows = bytesOfTable(rowsAfter(archive, BEFORE_ALL))
  const writer = ByteWriter.begin()
  writer.bytes(encodeStateVector(below))
  writer.count(newest)
  writer.bytes(rows)
  writeSketch(writer, sketch)
  writeEras(writer, eras)
  return writer.end()
}

/** @throws RangeError when the bytes are not one canonical floor within limits */
export function decodeFloor (bytes: Uint8Array, limits: Limits): Floor {
  const reader = new ByteReader(bytes)
  const below = decodeStateVector(reader.bytes(), limits)
  const newest = reader.count()
  const archive = archiveOf(readTable(reader.bytes()))
  const sketch = readSketch(reader)
  const eras = readEras(reader, limits)
  return { below, eras, archive, sketch, forgotten: newestSketched(sketch), newest }
}
