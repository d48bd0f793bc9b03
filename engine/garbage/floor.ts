/**
 * The floor of a shard: the little that is remembered of tombstones that were dropped.
 *
 *   tombstone --dropped--> grave --timing.deleteMemoryMs, or too many--> sketch, for ever
 *
 *   below       a state vector above all their dots
 *   eras        the retired incarnations that `below` names together (eras.ts)
 *   graves      a hash of the name that was deleted (a key, or a field of a key), and the date of
 *               the tombstone (graves.ts). An event older than that is known to be deleted. A
 *               reader who saw the tombstone is never shown the record in an older version
 *   sketch      of the graves that are forgotten (grave-sketch.ts). An event older than its cell
 *               may be deleted (write/forgotten-deletes.ts)
 *   removals    the graves of the newest removals from sets (removal-graves.ts)
 *
 *   invariants   no dropped tombstone of a name is newer than both its grave and its cell
 */
import { hash32, hashOfText } from '../base/hash.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { covers, decodeStateVector, encodeStateVector, join,
  type StateVector } from '../base/state-vector.js'
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import type { Limits } from '../limits.js'
import type { Entry } from '../record/entry.js'
import { endInEras, joinEras, NO_ERAS, readEras, withoutMembers, writeEras,
  type Eras } from './eras.js'
import { joinSketches, newestSketched, NO_SKETCH, readSketch, SKETCH_CELL_BYTES, sketchedVersion,
  sketchOf, writeSketch, type GraveSketch } from './grave-sketch.js'
import { bytesOfGraves, findGrave, GRAVE_BYTES, gravesOf, hasShortHashes, isAfter, joinGraves,
  NO_GRAVES, readGraves, thinned, type Dated, type Grave, type Graves } from './graves.js'
import { joinRemovalGraves, readRemovalGraves, removalGravesOf, writeRemovalGraves,
  type RemovalGraves } from './removal-graves.js'

export interface Floor {
  readonly below: StateVector
  readonly eras: Eras
  readonly graves: Graves
  readonly sketch: GraveSketch
  /** The greatest version in the sketch; 0 where that is empty. */
  readonly forgotten: number
  readonly removals: RemovalGraves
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

/** Which graves a shard keeps. */
export interface GraveMemory {
  /** A version-time: graves of earlier burials are forgotten. */
  readonly since: number
  /** Of the graves and the sketch together. Beyond, those of the oldest events are forgotten. */
  readonly bytes: number
}

const NUL = '\u0000'
/** Stands in a grave for a record of which some field was unset. No field has an empty name. */
const SHOWN = ''
const NO_DATE: Dated = { version: -1, stamp: -1 }
const ALL: GraveMemory = { since: 0, bytes: Infinity }
/** A grave tells more than a cell, so the sketch has a tenth of the bytes. */
const GRAVES_PER_CELL = 4
const SECOND = 1000 * VERSION_UNITS_PER_MS

export const NO_FLOOR: Floor = {
  below: new Map(),
  eras: NO_ERAS,
  graves: NO_GRAVES,
  sketch: NO_SKETCH,
  forgotten: 0,
  removals: new Map(),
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

/** @param memory default: as many graves as limits.maxGravesPerShard, of whatever age */
export function joinFloors (a: Floor, b: Floor, limits: Limits, memory = ALL): Floor {
  const sketch = joinSketches(a.sketch, b.sketch, cellsFor(mostGraves(limits, memory)))
  const eras = joinEras(a.eras, b.eras)
  const both = {
    below: withoutMembers(eras, join(a.below, b.below)),
    eras: eras.length > limits.maxEras ? eras.slice(-limits.maxEras) : eras,
    graves: joinGraves(a.graves, b.graves),
    sketch,
    forgotten: sketch === a.sketch ? a.forgotten : newestSketched(sketch),
    removals: joinRemovalGraves(a.removals, b.removals, limits),
    newest: Math.max(a.newest, b.newest)
  }
  return forgetting(both, limits, memory)
}

/** Puts the graves that are too old or too many into the sketch. The same object for none. */
export function forgetting (floor: Floor, limits: Limits, memory: GraveMemory): Floor {
  const [least, most] = [limits.minGravesPerShard, mostGraves(limits, memory)]
  if (floor.graves.size <= (memory.since > 0 ? Math.min(least, most) : most)) return floor
  const { kept, gone } = thinned(floor.graves, { least, most, sinceS: memory.since / SECOND })
  if (gone.length === 0) return floor
  const sketch = joinSketches(floor.sketch, sketchOf(gone), cellsFor(most))
  return { ...floor, graves: kept, sketch, forgotten: newestSketched(sketch) }
}

function mostGraves ({ maxGravesPerShard }: Limits, { bytes }: GraveMemory): number {
  const fitting = Math.floor(bytes / (GRAVE_BYTES + SKETCH_CELL_BYTES / GRAVES_PER_CELL))
  return Math.max(1, Math.min(maxGravesPerShard, fitting))
}

function cellsFor (graves: number): number {
  return Math.ceil(graves / GRAVES_PER_CELL)
}

/**
 * The floor above these tombstones, and above nothing else. The version of one that was raised says
 * nothing about the events that it hid (late-writes.ts): it counts as forgotten.
 * @param buriedAt the version-time from which the grave of a tombstone is remembered
 */
export function floorOf (
  dropped: readonly Entry[],
  buriedAt: (entry: Entry) => number = ({ stamp }) => stamp
): Floor {
  const below = new Map<number, number>()
  const [dug, raised]: [Grave[], Grave[]] = [[], []]
  let newest = 0
  for (const entry of dropped) {
    const { key, incarnation, clock, version, stamp, clears, shape, extra } = entry
    below.set(incarnation, Math.max(clock + 1, below.get(incarnation) ?? 0))
    newest = Math.max(newest, version)
    const sinceS = Math.ceil(buriedAt(entry) / SECOND)
    const graveFor = (field?: string) => ({ hash: hashOf(key, field), version, stamp, sinceS })
    dug.push(clears ? graveFor() : graveFor(SHOWN))
    const into = extra !== null && extra.late > 0 ? raised : dug
    for (const field of clears ? [] : shape.names) into.push(graveFor(field))
  }
  const sketch = sketchOf(raised)
  const [forgotten, removals] = [newestSketched(sketch), removalGravesOf(dropped)]
  return { below, eras: NO_ERAS, graves: gravesOf(dug), sketch, forgotten, removals, newest }
}

/**
 * The version of the dropped tombstone of a record, or of one of its fields; -1 when no grave of it
 * is remembered.
 */
export function graveOf (floor: Floor, key: string, field?: string): number {
  return graveDateOf(floor, key, field).version
}

/** The date of the latest grave of a record, or of one of its fields; -1 in both for none. */
export function graveDateOf ({ graves }: Floor, key: string, field?: string): Dated {
  if (graves.size === 0) return NO_DATE
  const ofRecord = graveOfName(graves, key)
  const ofField = field === undefined ? NO_DATE : graveOfName(graves, key, field)
  const { version, stamp } = isAfter(ofField, ofRecord) ? ofField : ofRecord
  return { version, stamp }
}

function graveOfName (graves: Graves, key: string, field?: string): Dated {
  const grave = findGrave(graves, hashOf(key, field)) ?? NO_DATE
  if (!hasShortHashes(graves)) return grave
  const migrated = findGrave(graves, shortHashOf(key, field)) ?? NO_DATE
  return isAfter(migrated, grave) ? migrated : grave
}

/** Whether a dropped tombstone would have hidden this field of an entry or a write (SPEC E3). */
export function isBuried (
  floor: Floor,
  written: Dated & Pick<Entry, 'key'>,
  field: string
): boolean {
  return isAfter(graveDateOf(floor, written.key, field), written)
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

/** The hash that graves have in a store of schema 1, and keep when it is migrated (graves.ts). */
function shortHashOf (key: string, field?: string): bigint {
  return BigInt(hash32(field === undefined ? key : `${key}${NUL}${field}`))
}

/** [state vector, newest, graves, sketch, removals, eras]; the last two only as far as needed. */
export function encodeFloor ({ below, eras, graves, sketch, removals, newest }: Floor): Uint8Array {
  const writer = ByteWriter.begin()
  writer.bytes(encodeStateVector(below))
  writer.count(newest)
  writer.bytes(bytesOfGraves(graves))
  writeSketch(writer, sketch)
  if (removals.size + eras.length > 0) writeRemovalGraves(writer, removals)
  writeEras(writer, eras)
  return writer.end()
}

/** @throws RangeError when the bytes are not one canonical floor within limits */
export function decodeFloor (bytes: Uint8Array, limits: Limits): Floor {
  const reader = new ByteReader(bytes)
  const below = decodeStateVector(reader.bytes(), limits)
  const newest = reader.count()
  const graves = readGraves(reader.bytes(), limits.maxGravesPerShard)
  const sketch = readSketch(reader, cellsFor(limits.maxGravesPerShard))
  const removals = readRemovalGraves(reader, limits)
  const eras = readEras(reader, limits)
  return { below, eras, graves, sketch, forgotten: newestSketched(sketch), removals, newest }
}
