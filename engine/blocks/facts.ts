/**
 * The facts of a snapshot: the answers for which no block has to be read. A fold gathers them from
 * the entries that it passes. Some of those are superseded before it ends, so times and fields err
 * towards "look into the blocks". The counts are exact.
 */
import type { ByteReader } from '../bytes/byte-reader.js'
import type { ByteWriter } from '../bytes/byte-writer.js'
import { isMute } from '../garbage/garbage.js'
import type { Limits } from '../limits.js'
import type { Entry } from '../record/entry.js'

export interface FoldFacts {
  /** Those of deleted records included. */
  keys: number
  liveEntries: number
  /** No entry has a greater version. */
  newestVersion: number
  /** A version-time before which no field expires; Infinity when none does. */
  nextExpiry: number
  /** A version-time before which no tombstone was written; Infinity when there is none. */
  oldestTombstone: number
  /** No other field has claims. Null where they are more than limits.maxClaimedFields. */
  claimedFields: Set<string> | null
}

/** Stands for Infinity in the bytes. */
const NEVER = Number.MAX_SAFE_INTEGER

export function noFacts (): FoldFacts {
  return {
    keys: 0,
    liveEntries: 0,
    newestVersion: 0,
    nextExpiry: Infinity,
    oldestTombstone: Infinity,
    claimedFields: new Set()
  }
}

export function noteEntry (facts: FoldFacts, entry: Entry, { maxClaimedFields }: Limits): void {
  const { version, extra } = entry
  if (version > facts.newestVersion) facts.newestVersion = version
  if (isMute(entry)) noteTombstone(facts, entry)
  if (extra === null) return
  if (extra.expires > 0 && entry.shape.set > 0) {
    facts.nextExpiry = Math.min(facts.nextExpiry, extra.expires)
  }
  for (const { field } of extra.claims) facts.claimedFields?.add(field)
  if ((facts.claimedFields?.size ?? 0) > maxClaimedFields) facts.claimedFields = null
}

export function noteTombstone (facts: FoldFacts, { stamp }: Entry): void {
  facts.oldestTombstone = Math.min(facts.oldestTombstone, stamp)
}

export function writeFacts (writer: ByteWriter, facts: FoldFacts): void {
  const { keys, liveEntries, newestVersion, nextExpiry, oldestTombstone, claimedFields } = facts
  for (const count of [keys, liveEntries, newestVersion, nextExpiry, oldestTombstone]) {
    writer.count(Math.min(count, NEVER))
  }
  writer.byte(claimedFields === null ? 0 : 1)
  if (claimedFields !== null) writer.list([...claimedFields], field => writer.text(field))
}

/** @throws RangeError when the bytes end too early */
export function readFacts (reader: ByteReader): FoldFacts {
  const time = (): number => {
    const count = reader.count()
    return count === NEVER ? Infinity : count
  }
  return {
    keys: reader.count(),
    liveEntries: reader.count(),
    newestVersion: reader.count(),
    nextExpiry: time(),
    oldestTombstone: time(),
    claimedFields: reader.byte() === 0 ? null : new Set(reader.list(() => reader.text()))
  }
}
