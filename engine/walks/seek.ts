/**
 * Finds the cursor from which a reader is given the records that were written since a time (SPEC
 * C23). The log of an incarnation is in the order of its clocks, and its stamps only nearly so:
 * writers stamp. So each log is walked up to its first entry of that time, and all behind it count.
 *
 *   invariants   no live entry below `seen` has changed its record at that time or later
 */
import type { StateVector } from '../base/state-vector.js'
import { atEnd, type ShardVectors } from '../changes.js'
import { startOf, type Cursor } from '../cursor.js'
import { changedAt } from '../garbage/garbage.js'
import type { Shard } from '../shard.js'

/** How far a search has come at one replica. */
export interface Seek {
  readonly seen: StateVector
  /** The incarnations whose walk has ended at an entry. */
  readonly found: readonly number[]
}

/** All that the search need not look at any more. */
export function passedBy ({ stateVector }: ShardVectors, { seen, found }: Seek): StateVector {
  const passed = new Map(seen)
  for (const life of found) passed.set(life, stateVector.get(life) ?? 0)
  return passed
}

/**
 * Walks on.
 * @param since a version-time
 * @param until as in changesSince
 * @returns the search behind at most `most` further entries, and how many those were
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
  for (const [life, end] of until) {
    const clock = seen.get(life) ?? 0
    if (found.has(life) || clock >= end) continue
    seen.set(life, end)
    log.eachLive(life, clock, entry => {
      if (entry.clock >= end) return false
      if (changedAt(entry) >= since) found.add(life)
      else if (entries < most) return ++entries > 0
      seen.set(life, entry.clock)
      return false
    })
  }
  return { seen, found: [...found], entries }
}

/**
 * Tombstones that were dropped by now are passed over. One that is dropped later, before the reader
 * has come to it, resets the reader.
 */
export function cursorOfSeek (vectors: ShardVectors, shard: number, seen: StateVector): Cursor {
  const end = atEnd(vectors, startOf(shard, 1))
  const lives = [...end.seen].map(([life, last]) =>
    [life, Math.min(last, seen.get(life) ?? 0)] as const
  )
  const isAtEnd = lives.every(([life, clock]) => clock === end.seen.get(life))
  const floor = isAtEnd ? end.floor : vectors.floor.below
  return { ...end, generation: 0, seen: new Map(lives), floor }
}
