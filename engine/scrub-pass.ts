/**
 * Feeds the entries of a shard in memory to the scrub's checksums (scrub.ts), in steps between
 * which the shard may change.
 *
 * If an entry below the cut dies or loses a field meanwhile, an entry above the cut has caused
 * that. So the last step visits all entries above the cut at once, and their buckets count as
 * moved.
 */
import type { StateVector } from './base/state-vector.js'
import { cloneEntry, type Entry } from './record/entry.js'
import type { Shard } from './shard.js'
import { eachInSteps, type Steps } from './time-slices.js'
import { isAboveCut, isComparable } from './scrub.js'

/** A step counts entries, and an entry counts as one item for every this many bytes. */
const ITEM_BYTES = 256

/** @returns false if the shard cannot be compared at this cut */
export function* scrubResident (
  shard: Shard,
  cut: StateVector,
  take: (entry: Entry) => void
): Steps<boolean> {
  if (!isComparable(shard, cut)) return false
  const large: Entry[] = []
  const walk = shard.walking(entry => {
    if (isAboveCut(entry, cut)) return true
    if (entry.bytes.length > ITEM_BYTES) large.push(cloneEntry(entry))
    else take(entry)
    return true
  })
  const weightOf = ({ bytes }: Entry): number => bytes.length / ITEM_BYTES
  for (let isOver = false; !isOver;) {
    isOver = walk.next().done === true
    yield* eachInSteps(large.splice(0), shard.limits, take, weightOf)
    if (!isOver) yield
  }
  const { log } = shard // This flushes.
  let capacity = shard.limits.maxScrubMovedKeys
  for (const incarnation of log.stateVector.keys()) {
    log.eachLive(incarnation, cut.get(incarnation) ?? 0, entry => {
      if (--capacity >= 0) take(entry)
      return capacity >= 0
    })
  }
  return capacity >= 0 && isComparable(shard, cut)
}
