/**
 * Seeking by time: finds the cursor that delivers the records written since a given time (SPEC
 * C23). The log of an incarnation is ordered by clock, and only roughly by write time, because the
 * writers set that. So each log is walked up to its first entry at or after the time, and
 * everything from there on is delivered. No live entry below the resulting `seen` changed its
 * record at that time or later.
 */
import type { StateVector } from '../base/state-vector.js'
import { atEnd, type ShardVectors } from '../changes.js'
import { startOf, type Cursor } from '../cursor.js'
import { changedAt } from '../garbage/garbage.js'
import type { Shard } from '../shard.js'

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
