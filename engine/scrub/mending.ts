/**
 * Puts the entries of another replica in the place of damaged ones, under the same dots (SPEC R38).
 * No merge can do that: a shard takes no dot twice.
 *
 *   invariants   entries above the cut stay, and meet the new ones as in a merge. The shard has
 *                seen as much afterwards as before
 */
import type { StateVector } from '../base/state-vector.js'
import { isMute } from '../garbage/garbage.js'
import { twinOf, type Entry } from '../record/entry.js'
import { entriesOf } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import { flush } from '../write/flushing.js'
import { isAboveCut, isComparable } from './tally.js'

export interface Mending {
  readonly cut: StateVector
  /** By key, all live entries that the other replica has; none lies above the cut. */
  readonly records: ReadonlyMap<string, readonly Entry[]>
  /** Of its floor. */
  readonly below: StateVector
}

export function dotOf ({ incarnation, clock }: Entry): string {
  return `${incarnation}:${clock}`
}

/** @returns false where the floor has risen above the cut (nothing changed). */
export function mendRecords (state: ShardState, { cut, records, below }: Mending): boolean {
  flush(state)
  if (!isComparable(state, cut)) return false
  for (const [key, theirs] of records) {
    const own = entriesOf(state.index.get(key))
    const [ownDots, theirDots] = [new Set(own.map(dotOf)), new Set(theirs.map(dotOf))]
    for (const entry of own) {
      const stays = isAboveCut(entry, cut) ||
        (!theirDots.has(dotOf(entry)) && mayBeDropped(entry, below))
      if (!stays) state.drop(entry)
    }
    for (const entry of theirs) {
      if (ownDots.has(dotOf(entry)) || !mayBeDropped(entry, state.floor.below)) {
        revive(state, twinOf(entry))
      }
    }
    state.onRecord?.(key)
  }
  state.moved()
  state.settle()
  return true
}

/** A replica with this floor may lack the entry for a good reason. */
function mayBeDropped (entry: Entry, below: StateVector): boolean {
  return isMute(entry) && !isAboveCut(entry, below)
}

function revive (state: ShardState, entry: Entry): void {
  const { incarnation, clock } = entry
  // A life is retired once its last entry is missing.
  const retired = state.retiredPart(incarnation)
  if (retired.length > 0) state.log.append(retired)
  let other: Entry | undefined
  state.log.eachLive(incarnation, clock, found => {
    if (found.clock === clock) other = found
    return false
  })
  if (other !== undefined) state.drop(other) // its key is damaged
  state.log.insert(entry)
  state.admit(entry)
}
