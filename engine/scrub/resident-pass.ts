/**
 * Shows a tally (tally.ts) the entries of a shard in memory, in steps between which it may change.
 *
 * An entry below the cut that dies or loses a field meanwhile does so to one above the cut. So the
 * last step looks at all of those at once, and their buckets count as moved.
 */
import type { StateVector } from '../base/state-vector.js'
import { twinOf, type Entry } from '../record/entry.js'
import type { Shard } from '../shard.js'
import { eachInSteps, type Steps } from '../steps.js'
import { isAboveCut, isComparable } from './tally.js'

/** A step counts entries. One of more bytes counts for several. */
const ITEM_BYTES = 256

/** @returns false where the shard cannot be compared at this cut. */
export function* passResident (
  found: Shard,
  cut: StateVector,
  take: (entry: Entry) => void
): Steps<boolean> {
  if (!isComparable(found, cut)) return false
  const large: Entry[] = []
  const walk = found.walking(entry => {
    if (isAboveCut(entry, cut)) return true
    if (entry.bytes.length > ITEM_BYTES) large.push(twinOf(entry))
    else take(entry)
    return true
  })
  const weightOf = ({ bytes }: Entry): number => bytes.length / ITEM_BYTES
  for (let isOver = false; !isOver;) {
    isOver = walk.next().done === true
    yield* eachInSteps(large.splice(0), found.limits, take, weightOf)
    if (!isOver) yield
  }
  const { log } = found // it flushes
  let room = found.limits.maxScrubMovedKeys
  for (const life of log.stateVector.keys()) {
    log.eachLive(life, cut.get(life) ?? 0, entry => {
      if (--room >= 0) take(entry)
      return room >= 0
    })
  }
  return room >= 0 && isComparable(found, cut)
}
