/**
 * The facts of a snapshot: the answers for which no block has to be read. A fold gathers them from
 * the entries that it passes. Some of those are superseded before it ends, so times and fields err
 * towards "look into the blocks". The counts of keys and entries are exact, but for the late
 * blocks of a cold fold.
 */
import type { ByteReader } from '../bytes/byte-reader.js'
import type { ByteWriter } from '../bytes/byte-writer.js'
import { nextExpiryIn } from '../fields/claims.js'
import { changedAt, isMute } from '../garbage/garbage.js'
import type { Limits } from '../limits.js'
import type { Entry } from '../record/entry.js'
import type { Shard } from '../shard.js'
import { isDeleted } from '../record/reading.js'
import { mostBytesOfRecord } from '../record/record-bytes.js'

export interface FoldFacts {
  /** Those of deleted records included. */
  keys: number
  liveEntries: number
  /** Records that exist, or have expired. There may be fewer unless `isExact`. */
  records: number
  isExact: boolean
  /** No record counts more towards limits.maxRecordBytes. */
  recordBytes: number
  /** No entry has a greater stamp, or is the unset of a field that expired later. */
  newestStamp: number
  /** No entry has a greater version. */
  newestVersion: number
  /** A version-time before which no field expires; Infinity when none does. */
  nextExpiry: number
  /** A version-time before which no tombstone was written; Infinity when there is none. */
  oldestTombstone: number
  /** No other field has claims. Null where they are more than limits.maxClaimedFields. */
  claimedFields: readonly string[] | null
}

/** Stands for Infinity in the bytes. */
const NEVER = Number.MAX_SAFE_INTEGER

export function noFacts (): FoldFacts {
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
  return extra.expires > 0 && shape.set > 0 ? extra.expires : nextExpiryIn(extra.claims)
}

export function noteEntry (facts: FoldFacts, entry: Entry, { maxClaimedFields }: Limits): void {
  const { version, extra } = entry
  facts.newestStamp = Math.max(facts.newestStamp, changedAt(entry))
  if (version > facts.newestVersion) facts.newestVersion = version
  if (isMute(entry)) noteTombstone(facts, entry)
  if (extra === null) return
  facts.nextExpiry = Math.min(facts.nextExpiry, dueTimeOf(entry))
  for (const { field } of extra.claims) {
    const { claimedFields: known } = facts
    if (known === null || known.includes(field)) continue
    facts.claimedFields = known.length < maxClaimedFields ? [...known, field] : null
  }
}

/** Notes the record of an entry of the shard, and counts it at its first one. */
export function noteRecord (facts: FoldFacts, entry: Entry, { index }: Shard): void {
  const head = index.headOf(entry)
  if (head === entry && !isDeleted(entry)) facts.records++
  facts.recordBytes = Math.max(facts.recordBytes, mostBytesOfRecord(head))
}

/** @param isExact whether the shard has stayed as it was while its entries were noted */
export function withCounts (facts: FoldFacts, shard: Shard, isExact: boolean): FoldFacts {
  const { index: { size: keys }, liveEntries } = shard
  return { ...facts, keys, liveEntries, isExact, records: isExact ? facts.records : keys }
}

export function noteTombstone (facts: FoldFacts, { writtenAt }: Entry): void {
  facts.oldestTombstone = Math.min(facts.oldestTombstone, writtenAt)
}

export function writeFacts (writer: ByteWriter, facts: FoldFacts): void {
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
 * @param isOld whether they are of a snapshot that ends before `records`
 * @throws RangeError when the bytes end too early
 */
export function readFacts (reader: ByteReader, isOld = false): FoldFacts {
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
