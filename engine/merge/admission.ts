/** The entries of an update take their places in the index, a step at a time (merging.ts). */
import { kindOf } from '../fields/lookup.js'
import { graveOf } from '../garbage/floor.js'
import { LazyMap } from '../lazy-collections.js'
import { AS_OBJECT } from '../log/log.js'
import type { Run } from '../log/run.js'
import { claimsOf } from '../record/crowds.js'
import type { Entry } from '../record/entry.js'
import { claimsAbout, fieldsClaimed } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import type { OldRemovals } from './old-removals.js'

/** As the parameters of mergeRuns. */
interface Findings {
  readonly removals: OldRemovals | undefined
  readonly late: Map<Entry, ReadonlySet<string>>
}

export class Admission {
  /** How many entries it has admitted, and the greatest stamp among them. */
  entries = 0
  maxStamp = 0
  readonly #state: ShardState
  readonly #runs: readonly Run[]
  readonly #findings: Findings
  readonly #spared = new LazyMap<string, boolean>()
  #run = 0
  #place = 0

  /** @param runs that the state vector covers already */
  constructor (state: ShardState, runs: readonly Run[], findings: Findings) {
    this.#state = state
    this.#runs = runs
    this.#findings = findings
  }

  /** @returns whether it was the last */
  step (): boolean {
    const state = this.#state
    const { removals, late } = this.#findings
    const { onRecord, floor: { newest } } = state
    let left = state.limits.maxItemsPerStep
    for (; this.#run < this.#runs.length; this.#run++, this.#place = 0) {
      const { entries } = this.#runs[this.#run] as Run
      if (entries === null) continue
      let place = this.#place
      this.maxStamp = Math.max(this.maxStamp, greatestStamp(entries, place, place + left))
      for (; place < entries.length && left > 0; place++, left--) {
        const entry = entries[place] as Entry
        const { hasClaims } = entry
        if (newest > 0 && (entry.version <= newest || hasClaims)) {
          late.set(entry, hasClaims ? sparedIn(state, entry, this.#spared) : NONE)
        }
        if (hasClaims) {
          removals?.arrives(entry)
          left -= claimsOf(entry).length
        }
        // Late entries are looked at again, by their objects.
        if ((late.size > 0 && late.has(entry)) || !state.admitPacked(entry)) {
          removals?.hiding(entry)
          state.log.push(entry, AS_OBJECT)
          state.admit(entry)
        }
        onRecord?.(entry.key)
      }
      this.#place = place
      if (place < entries.length) return false
      this.entries += place
    }
    return true
  }
}

/** A loop of its own, which V8 compiles without a boxed number for each entry. */
function greatestStamp (entries: readonly Entry[], from: number, to: number): number {
  let greatest = 0
  for (let place = from; place < to && place < entries.length; place++) {
    const { writtenAt } = entries[place] as Entry
    if (writtenAt > greatest) greatest = writtenAt
  }
  return greatest
}

const NONE: ReadonlySet<string> = new Set()

/**
 * The fields of an entry's claims whose grave is that of another name. Had a tombstone of the field
 * been dropped here, older claims about it would have died before.
 * @param known of each field that earlier entries of the update had claims about, whether it is so:
 *   their claims prove nothing
 */
function sparedIn (
  { index, floor }: ShardState,
  entry: Entry,
  known: LazyMap<string, boolean>
): ReadonlySet<string> {
  const { key } = entry
  const spared = new Set<string>()
  for (const field of fieldsClaimed(entry)) {
    const name = JSON.stringify([key, field])
    let isSpared = known.get(name)
    if (isSpared === undefined) {
      const grave = graveOf(floor, key, field)
      // A claim that shows nothing is never buried, and may stand after such a tombstone.
      isSpared = grave !== -1 &&
        claimsAbout(index.get(key), field).some(claim =>
          !kindOf(claim).isMute(claim) && claim.epoch < grave
        )
      known.set(name, isSpared)
    }
    if (isSpared) spared.add(field)
  }
  return spared
}
