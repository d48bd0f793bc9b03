/**
 * Repair: replaces damaged entries with those of another replica, under the same dots (SPEC R38). A
 * merge cannot do that, because a shard never accepts a dot twice. Entries above the cut stay, and
 * are merged with the new ones. What the shard has seen does not change.
 */
import type { StateVector } from '../base/state-vector.js'
import { isTombstone } from '../garbage/garbage.js'
import { cloneEntry, type Entry } from '../record/entry.js'
import { entriesOf } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import { flush } from '../write/flushing.js'
import { isAboveCut, isComparable } from './tally.js'

export interface RecordRepair {
  readonly cut: StateVector
  /** By key, all live entries that the other replica has; none lies above the cut. */
  readonly records: ReadonlyMap<string, readonly Entry[]>
  /** The vector of the other replica's GC horizon. */
  readonly below: StateVector
}

export function dotOf ({ incarnation, clock }: Entry): string {
  return `${incarnation}:${clock}`
}

/** @returns false if the GC horizon has risen above the cut (nothing changed) */
export function repairRecords (state: ShardState, { cut, records, below }: RecordRepair): boolean {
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
      if (ownDots.has(dotOf(entry)) || !mayBeDropped(entry, state.horizon.below)) {
        revive(state, cloneEntry(entry))
      }
    }
    state.onRecord?.(key)
  }
  state.moved()
  state.settle()
  return true
}

/** Whether a replica with this GC horizon may have purged the entry. */
function mayBeDropped (entry: Entry, below: StateVector): boolean {
  return isTombstone(entry) && !isAboveCut(entry, below)
}

function revive (state: ShardState, entry: Entry): void {
  const { incarnation, clock } = entry
  // The incarnation may have been retired because its last entry was missing.
  const retired = state.retiredPart(incarnation)
  if (retired.length > 0) state.log.append(retired)
  let other: Entry | undefined
  state.log.eachLive(incarnation, clock, found => {
    if (found.clock === clock) other = found
    return false
  })
  if (other !== undefined) state.drop(other) // The entry at this dot has a damaged key.
  state.log.insert(entry)
  state.admit(entry)
}
