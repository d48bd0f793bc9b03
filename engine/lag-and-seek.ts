/**
 * Two walks over the log that deliver no records: measuring the lag of a cursor, and finding the
 * cursor for a time.
 *
 * Lag is the number of records that wait above a cursor, counted a page at a time (SPEC C27). Each
 * record is counted at exactly one of its entries, so pages share no state.
 */
import type { StateVector } from './base/state-vector.js'
import { atEnd, isAlreadyDelivered, type ShardVectors } from './changes.js'
import { startOf, type Cursor, type Round } from './cursor.js'
import type { Entry } from './record/entry.js'
import { isDeleted } from './record/reading.js'
import type { Shard } from './shard.js'
import { changedAt } from './tombstones/purge-rules.js'

export interface LagPage {
  readonly keys: number
  /** How many of those records are deleted. */
  readonly deletes: number
  /** The oldest write time among the counted entries, or Infinity if there are none. */
  readonly oldestStamp: number
  readonly entries: number
  /** Where the next page begins. */
  readonly passed: StateVector
}

export interface LagWalk {
  /** `seen` and `round` are those of the cursor. */
  readonly seen: StateVector
  readonly round?: Round | undefined
  /** Where this page begins: at `seen`, or above. */
  readonly from: StateVector
}

/** @param until how far a partial shard has all entries. Default: to the end */
export function countLag (
  { log, index, stateVector }: Shard,
  { seen, from, round }: LagWalk,
  most: number,
  until = stateVector
): LagPage {
  const page = { keys: 0, deletes: 0, oldestStamp: Infinity, entries: 0, passed: new Map(from) }
  const given = new Map<string, boolean>()
  const firstAbove = (head: Entry): Entry | null => {
    for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
      if (entry.clock < (seen.get(entry.incarnation) ?? 0)) continue
      if (round === undefined || !isAlreadyDelivered(head, entry, seen, round, given)) return entry
    }
    return null
  }
  /** A cache, because a record may have thousands of entries and each is visited. */
  const firsts = new Map<Entry, Entry | null>()
  const firstOf = (head: Entry): Entry | null => {
    if (head.next === null || head.first !== null) return firstAbove(head)
    if (!firsts.has(head)) firsts.set(head, firstAbove(head))
    return firsts.get(head) ?? null
  }
  for (const [incarnation, end] of until) {
    const clock = from.get(incarnation) ?? 0
    if (clock >= end) continue
    page.passed.set(incarnation, end)
    log.eachLive(incarnation, clock, entry => {
      if (entry.clock >= end) return false
      if (page.entries >= most) {
        page.passed.set(incarnation, entry.clock)
        return false
      }
      const head = index.headOf(entry)
      const first = firstOf(head)
      if (first?.incarnation === incarnation && first.clock === entry.clock) {
        page.keys++
        if (isDeleted(head)) page.deletes++
      }
      if (first !== null) page.oldestStamp = Math.min(page.oldestStamp, entry.writtenAt)
      page.entries++
      return true
    })
  }
  return page
}

/*
 * Seeking by time: finds the cursor that delivers the records written since a given time (SPEC
 * C23). The log of an incarnation is ordered by clock, and only roughly by write time, because the
 * writers set that. So each log is walked up to its first entry at or after the time, and
 * everything from there on is delivered. No live entry below the resulting `seen` changed its
 * record at that time or later.
 */

/** The progress of a seek on one replica. */
export interface Seek {
  readonly seen: StateVector
  /** The incarnations whose walk has ended at an entry. */
  readonly found: readonly number[]
}

/** The entries that the seek no longer needs to visit. */
export function passedBy ({ stateVector }: ShardVectors, { seen, found }: Seek): StateVector {
  const passed = new Map(seen)
  for (const incarnation of found) passed.set(incarnation, stateVector.get(incarnation) ?? 0)
  return passed
}

/**
 * Continues a seek by at most `most` entries.
 * @param since the time to find, in version units
 * @param until how far a partial shard has all entries. Default: to the end
 * @returns the new progress, and how many entries were passed
 */
export function seekOn (
  { log, stateVector }: Shard,
  from: Seek,
  since: number,
  most: number,
  until = stateVector
): Seek & { readonly entries: number } {
  const [seen, found] = [new Map(from.seen), new Set(from.found)]
  let entries = 0
  for (const [incarnation, end] of until) {
    const clock = seen.get(incarnation) ?? 0
    if (found.has(incarnation) || clock >= end) continue
    seen.set(incarnation, end)
    log.eachLive(incarnation, clock, entry => {
      if (entry.clock >= end) return false
      if (changedAt(entry) >= since) found.add(incarnation)
      else if (entries < most) return ++entries > 0
      seen.set(incarnation, entry.clock)
      return false
    })
  }
  return { seen, found: [...found], entries }
}

/**
 * The cursor at the result of a seek. It skips tombstones that are already purged. If one is purged
 * later, before the reader has reached it, the reader is reset.
 */
export function cursorOfSeek (vectors: ShardVectors, shard: number, seen: StateVector): Cursor {
  const end = atEnd(vectors, startOf(shard, 1))
  const incarnations = [...end.seen].map(([incarnation, last]) =>
    [incarnation, Math.min(last, seen.get(incarnation) ?? 0)] as const
  )
  const isAtEnd = incarnations.every(([incarnation, clock]) => clock === end.seen.get(incarnation))
  const horizon = isAtEnd ? end.horizon : vectors.horizon.below
  return { ...end, generation: 0, seen: new Map(incarnations), horizon }
}
