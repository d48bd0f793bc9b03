/**
 * The floor of a shard: the little that is remembered of tombstones that were dropped.
 *
 *   below       a state vector above all their dots
 *   graves      of the newest of them: a hash of the name that was deleted (a key, or a field of a
 *               key), and the version of the tombstone. An event older than that version is known
 *               to be deleted, however late it comes. A reader who saw the tombstone is never shown
 *               the record in an older version
 *   stamps      of these tombstones, where they are not the version: between events of one time
 *               the stamp decides
 *   forgotten   a version: no tombstone whose grave is forgotten was newer
 *   removals    the graves of the newest removals from sets (removal-graves.ts)
 *
 * The number of graves is bounded, so that a shard of many deletes does not grow for ever.
 * late-writes.ts handles events whose grave may have been forgotten.
 */
import type { Entry } from '../record/entry.js'
import { hash53 } from '../base/hash.js'
import type { Limits } from '../limits.js'
import { covers, decodeStateVector, encodeStateVector, join,
  type StateVector } from '../base/state-vector.js'
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import { joinRemovalGraves, readRemovalGraves, removalGravesOf, writeRemovalGraves,
  type RemovalGraves } from './removal-graves.js'

export interface Floor {
  readonly below: StateVector
  readonly graves: ReadonlyMap<number, number>
  readonly stamps: ReadonlyMap<number, number>
  readonly forgotten: number
  readonly removals: RemovalGraves
  /** The greatest version of a dropped tombstone. */
  readonly newest: number
}

const NUL = '\u0000'
/** The hashes below this one are those of builds that had 32 bits for a name. */
const LEAST_HASH = 2 ** 32

/** Stands in a grave for a record of which some field was unset. No field has an empty name. */
const SHOWN = ''

export const NO_FLOOR: Floor = {
  below: new Map(),
  graves: new Map(),
  stamps: new Map(),
  forgotten: 0,
  removals: new Map(),
  newest: 0
}

type Graves = Pick<Floor, 'graves' | 'stamps'>
type Dated = Pick<Entry, 'version' | 'stamp'>

/** The date of the tombstone in a grave; -1 in both where there is none. */
function dateIn ({ graves, stamps }: Graves, hash: number): Dated {
  const version = graves.get(hash) ?? -1
  return { version, stamp: stamps.get(hash) ?? version }
}

function isAfter (a: Dated, b: Dated): boolean {
  return a.version === b.version ? a.stamp > b.stamp : a.version > b.version
}

/** Of two tombstones of one name the grave keeps the later one. */
function bury (
  into: { readonly [part in keyof Graves]: Map<number, number> },
  hash: number,
  date: Dated
): void {
  if (!isAfter(date, dateIn(into, hash))) return
  into.graves.set(hash, date.version)
  if (date.stamp === date.version) into.stamps.delete(hash)
  else into.stamps.set(hash, date.stamp)
}

/**
 * Whether a replica or reader that has seen this much can be told the rest of a shard with this
 * floor. If not, it has to be reset.
 */
export function canPatch ({ below }: Floor, seen: StateVector): boolean {
  return covers(seen, below)
}

export function joinFloors (a: Floor, b: Floor, limits: Limits): Floor {
  const both = { graves: new Map(a.graves), stamps: new Map(a.stamps) }
  for (const hash of b.graves.keys()) bury(both, hash, dateIn(b, hash))
  return bounded({
    below: join(a.below, b.below),
    ...both,
    forgotten: Math.max(a.forgotten, b.forgotten),
    removals: joinRemovalGraves(a.removals, b.removals, limits),
    newest: Math.max(a.newest, b.newest)
  }, limits)
}

/** Forgets the oldest graves, where there are too many. */
function bounded (floor: Floor, { maxGravesPerShard }: Limits): Floor {
  const excess = floor.graves.size - maxGravesPerShard
  if (excess <= 0) return floor
  const byAge = [...floor.graves].sort(([, a], [, b]) => a - b)
  return forgetting(floor, byAge.slice(0, excess))
}

function forgetting (floor: Floor, gone: ReadonlyArray<[hash: number, version: number]>): Floor {
  const [graves, stamps] = [new Map(floor.graves), new Map(floor.stamps)]
  let { forgotten } = floor
  for (const [hash, version] of gone) {
    graves.delete(hash)
    stamps.delete(hash)
    forgotten = Math.max(forgotten, version)
  }
  return { ...floor, graves, stamps, forgotten }
}

/**
 * The floor above these tombstones, and above nothing else. The version of one that was raised says
 * nothing about the events that it hid (late-writes.ts): it counts as forgotten.
 */
export function floorOf (dropped: readonly Entry[]): Floor {
  const below = new Map<number, number>()
  const dug = { graves: new Map<number, number>(), stamps: new Map<number, number>() }
  let newest = 0
  let forgotten = 0
  for (const { key, incarnation, clock, version, stamp, clears, fields, extra } of dropped) {
    below.set(incarnation, Math.max(clock + 1, below.get(incarnation) ?? 0))
    newest = Math.max(newest, version)
    const isRaised = extra !== null && extra.late > 0
    if (isRaised) forgotten = Math.max(forgotten, version)
    const names = isRaised ? [SHOWN] : [SHOWN, ...Object.keys(fields)]
    for (const hash of clears ? [hashOf(key)] : names.map(name => hashOf(key, name))) {
      bury(dug, hash, { version, stamp })
    }
  }
  return { below, ...dug, forgotten, removals: removalGravesOf(dropped), newest }
}

/**
 * The version of the dropped tombstone of a record, or of one of its fields; -1 when no grave of it
 * is remembered.
 */
export function graveOf (floor: Floor, key: string, field?: string): number {
  if (floor.graves.size === 0) return -1
  const ofRecord = floor.graves.get(hashOf(key)) ?? -1
  return field === undefined
    ? ofRecord
    : Math.max(ofRecord, floor.graves.get(hashOf(key, field)) ?? -1)
}

/** The date of the latest dropped tombstone that hid a field; -1 in both for none. */
export function graveDateOf (floor: Floor, key: string, field: string): Dated {
  const [ofRecord, ofField] = [dateIn(floor, hashOf(key)), dateIn(floor, hashOf(key, field))]
  return isAfter(ofField, ofRecord) ? ofField : ofRecord
}

/** Whether a dropped tombstone would have hidden this field of an entry or a write (SPEC E3). */
export function isBuried (
  floor: Floor,
  written: Dated & Pick<Entry, 'key'>,
  field: string
): boolean {
  return isAfter(graveDateOf(floor, written.key, field), written)
}

/**
 * A version that no dropped tombstone of the field exceeds: the epoch for a new claim on it.
 * `newest` would be a worse epoch, because it may come from any record, and from a writer whose
 * clock is ahead. A delete by a writer whose clock is behind would then not end the claim.
 */
export function lastDropped (floor: Floor, key: string, field: string): number {
  const grave = graveOf(floor, key, field)
  return grave === -1 ? floor.forgotten : grave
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
  return Math.max(0, floor.forgotten, shownVersion(floor, key))
}

/**
 * Two names may share a hash. Then an event of one name counts as deleted if it is older than the
 * grave of the other: for each grave a chance of one in 2^53. Where claims of a field that are
 * older than the grave live already, it is known to be of another name (merging.ts).
 *
 * The hash must not be the one that routes keys, with whatever seed: the keys of one shard agree in
 * a part of that one (ADR 8).
 */
function hashOf (key: string, field?: string): number {
  // A key with NUL in it would pass for a key and a field.
  const name = key.includes(NUL) ? `${NUL}${key.length}${NUL}${key}` : key
  const hash = hash53(field === undefined ? name : `${name}${NUL}${field}`)
  return hash < LEAST_HASH ? hash + LEAST_HASH : hash
}

/**
 * [state vector, forgotten, newest, number of graves, then hash and version of each, by hash]. The
 * stamp of each follows in the same order, where any is not the version, or removals come behind.
 */
export function encodeFloor (floor: Floor): Uint8Array {
  const { below, graves, stamps, forgotten, removals, newest } = floor
  const writer = ByteWriter.begin()
  writer.bytes(encodeStateVector(below))
  for (const value of [forgotten, newest, graves.size]) writer.count(value)
  const byHash = [...graves].sort(([a], [b]) => a - b)
  for (const value of byHash.flat()) writer.count(value)
  if (stamps.size > 0 || removals.size > 0) {
    for (const [hash, version] of byHash) writer.count(stamps.get(hash) ?? version)
  }
  writeRemovalGraves(writer, removals)
  return writer.end()
}

/** @throws RangeError when the bytes are not one canonical floor within limits */
export function decodeFloor (bytes: Uint8Array, limits: Limits): Floor {
  const reader = new ByteReader(bytes)
  const below = decodeStateVector(reader.bytes(), limits)
  const [forgotten, newest, count] = [reader.count(), reader.count(), reader.count()]
  if (count > limits.maxGravesPerShard) {
    throw new RangeError(
      `${count} graves in a floor, at most ${limits.maxGravesPerShard} are allowed`
    )
  }
  const graves = new Map<number, number>()
  let previous = -1
  for (let i = 0; i < count; i++) {
    const hash = reader.count()
    if (hash <= previous) throw new RangeError(`a floor is not canonical at grave ${hash}`)
    graves.set(hash, reader.count())
    previous = hash
  }
  const stamps = new Map<number, number>()
  const hasStamps = reader.left > 0
  for (const [hash, version] of hasStamps ? graves : []) {
    const stamp = reader.count()
    if (stamp !== version) stamps.set(hash, stamp)
  }
  const removals = readRemovalGraves(reader, limits)
  if (reader.left > 0 || (hasStamps && stamps.size === 0 && removals.size === 0)) {
    throw new RangeError('a floor has bytes behind its end')
  }
  return withoutNarrowGraves({ below, graves, stamps, forgotten, removals, newest })
}

/** No name is found by the hash that an older build gave it, so its grave counts as forgotten. */
function withoutNarrowGraves (floor: Floor): Floor {
  return forgetting(floor, [...floor.graves].filter(([hash]) => hash < LEAST_HASH))
}
