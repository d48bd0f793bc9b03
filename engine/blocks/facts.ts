/**
 * The facts of a snapshot are statistics that answer questions without reading a block. A
 * compaction collects them from the entries that it writes. Some of those are superseded before it
 * ends, so the times and fields are conservative. The counts of keys and entries are exact, except
 * for the late blocks of a cold compaction.
 */
import type { ByteReader } from '../bytes/byte-reader.js'
import type { ByteWriter } from '../bytes/byte-writer.js'
import { nextExpiryIn } from '../fields/claims.js'
import { changedAt, isTombstone } from '../garbage/garbage.js'
import type { Limits } from '../limits.js'
import type { Entry } from '../record/entry.js'
import type { Shard } from '../shard.js'
import { isDeleted } from '../record/reading.js'
import { mostBytesOfRecord } from '../record/record-bytes.js'

export interface ShardFacts {
  /** Includes the keys of deleted records. */
  keys: number
  liveEntries: number
  /** Records that exist, or have expired. There may be fewer unless `isExact`. */
  records: number
  isExact: boolean
  /** An upper bound on what any record counts toward limits.maxRecordBytes. */
  recordBytes: number
  /** No entry has a greater write time, or unsets a field that expired later. */
  newestStamp: number
  /** No entry has a greater version. */
  newestVersion: number
  /** No field expires before this time, in version units. Infinity if none expires. */
  nextExpiry: number
  /** No tombstone was written before this time, in version units. Infinity if there is none. */
  oldestTombstone: number
  /** The fields that may have field states. Null if there are more than limits.maxClaimedFields. */
  claimedFields: readonly string[] | null
}

/** Encodes Infinity. */
const NEVER = Number.MAX_SAFE_INTEGER

export function noFacts (): ShardFacts {
  return {
    keys: 0,
    liveEntries: 0,
    records: 0,
    isExact: true,
    recordBytes: 0,
    newestStamp: 0,
    newestVersion: 0,
    nextExpiry: Infinity,
    oldestTombstone: Infinity,
    claimedFields: []
  }
}

/** When the values of an entry expire; Infinity for never. */
export function dueTimeOf ({ extra, shape }: Entry): number {
  if (extra === null) return Infinity
  return extra.expires > 0 && shape.set > 0 ? extra.expires : nextExpiryIn(extra.fieldStates)
}

export function noteEntry (facts: ShardFacts, entry: Entry, { maxClaimedFields }: Limits): void {
  const { version, extra } = entry
  facts.newestStamp = Math.max(facts.newestStamp, changedAt(entry))
  if (version > facts.newestVersion) facts.newestVersion = version
  if (isTombstone(entry)) noteTombstone(facts, entry)
  if (extra === null) return
  facts.nextExpiry = Math.min(facts.nextExpiry, dueTimeOf(entry))
  for (const { field } of extra.fieldStates) {
    const { claimedFields: known } = facts
    if (known === null || known.includes(field)) continue
    facts.claimedFields = known.length < maxClaimedFields ? [...known, field] : null
  }
}

/** Adds the record of an entry to the facts. The record is counted only at its first entry. */
export function noteRecord (facts: ShardFacts, entry: Entry, { index }: Shard): void {
  const head = index.headOf(entry)
  if (head === entry && !isDeleted(entry)) facts.records++
  facts.recordBytes = Math.max(facts.recordBytes, mostBytesOfRecord(head))
}

/** @param isExact whether the shard stayed unchanged while its entries were noted */
export function withCounts (facts: ShardFacts, shard: Shard, isExact: boolean): ShardFacts {
  const { index: { size: keys }, liveEntries } = shard
  return { ...facts, keys, liveEntries, isExact, records: isExact ? facts.records : keys }
}

export function noteTombstone (facts: ShardFacts, { writtenAt }: Entry): void {
  facts.oldestTombstone = Math.min(facts.oldestTombstone, writtenAt)
}

export function writeFacts (writer: ByteWriter, facts: ShardFacts): void {
  const { keys, liveEntries, newestVersion, nextExpiry, oldestTombstone, claimedFields } = facts
  for (const count of [keys, liveEntries, newestVersion, nextExpiry, oldestTombstone]) {
    writer.count(Math.min(count, NEVER))
  }
  writer.byte(claimedFields === null ? 0 : 1)
  if (claimedFields !== null) writer.list(claimedFields, field => writer.text(field))
  writer.count(facts.records)
  writer.byte(Number(facts.isExact))
  writer.count(facts.newestStamp)
  writer.count(Math.ceil(facts.recordBytes))
}

/**
 * @param isOld whether the facts are in the old format, which ends before `records`
 * @throws RangeError if the bytes end too early
 */
export function readFacts (reader: ByteReader, isOld = false): ShardFacts {
  const keys = reader.count()
  return {
    keys,
    liveEntries: reader.count(),
    newestVersion: reader.count(),
    nextExpiry: readTime(reader),
    oldestTombstone: readTime(reader),
    claimedFields: reader.byte() === 0 ? null : reader.list(() => reader.text()),
    records: isOld ? keys : reader.count(),
    isExact: !isOld && reader.byte() === 1,
    newestStamp: isOld ? 0 : reader.count(),
    recordBytes: isOld ? NEVER : reader.count()
  }
}

function readTime (reader: ByteReader): number {
  const count = reader.count()
  return count === NEVER ? Infinity : count
}
