/** Adding the entries of an update to the index, one step at a time. */
import { kindOf } from '../fields/lookup.js'
import { purgedVersionOf } from '../garbage/floor.js'
import { LazyMap } from '../lazy-collections.js'
import { AS_OBJECT } from '../log/log.js'
import type { Run } from '../log/run.js'
import { fieldStatesOf } from '../record/crowds.js'
import type { Entry } from '../record/entry.js'
import { statesOfField, fieldsWithStates } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import type { OldRemovals } from './old-removals.js'

/** See the parameters of `mergeRuns`. */
interface MergeFindings {
  readonly removals: OldRemovals | undefined
  readonly late: Map<Entry, ReadonlySet<string>>
}

export class Admission {
  /** How many entries it has added, and the greatest write time among them. */
  entries = 0
  maxStamp = 0
  readonly #state: ShardState
  readonly #runs: readonly Run[]
  readonly #findings: MergeFindings
  readonly #spared = new LazyMap<string, boolean>()
  #run = 0
  #place = 0

  /** @param runs must already be covered by the state vector */
  constructor (state: ShardState, runs: readonly Run[], findings: MergeFindings) {
    this.#state = state
    this.#runs = runs
    this.#findings = findings
  }

  /** @returns whether this was the last step */
  step (): boolean {
    const state = this.#state
    const { removals, late } = this.#findings
    const { onRecord, horizon: { newest } } = state
    let left = state.limits.maxItemsPerStep
    for (; this.#run < this.#runs.length; this.#run++, this.#place = 0) {
      const { entries } = this.#runs[this.#run] as Run
      if (entries === null) continue
      let place = this.#place
      this.maxStamp = Math.max(this.maxStamp, greatestStamp(entries, place, place + left))
      for (; place < entries.length && left > 0; place++, left--) {
        const entry = entries[place] as Entry
        const { hasFieldStates } = entry
        if (newest > 0 && (entry.version <= newest || hasFieldStates)) {
          late.set(entry, hasFieldStates ? sparedIn(state, entry, this.#spared) : NO_FIELDS)
        }
        if (hasFieldStates) {
          removals?.arrives(entry)
          left -= fieldStatesOf(entry).length
        }
        // Late entries are checked again afterwards, so they have to stay objects.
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

/**
 * This loop is a separate function so that V8 compiles it without boxing a number for each entry.
 */
function greatestStamp (entries: readonly Entry[], from: number, to: number): number {
  let greatest = 0
  for (let place = from; place < to && place < entries.length; place++) {
    const { writtenAt: writeTime } = entries[place] as Entry
    if (writeTime > greatest) greatest = writeTime
  }
  return greatest
}

const NO_FIELDS: ReadonlySet<string> = new Set()

/**
 * The fields of an entry whose compacted tombstone really belongs to another name. The proof is a
 * surviving older field state: if a tombstone of that field had been purged here, it would have
 * removed that state first.
 * @param known caches the answer for each field, because field states that earlier entries of the
 *   same update added prove nothing
 */
function sparedIn (
  { index, horizon }: ShardState,
  entry: Entry,
  known: LazyMap<string, boolean>
): ReadonlySet<string> {
  const { key } = entry
  const spared = new Set<string>()
  for (const field of fieldsWithStates(entry)) {
    const name = JSON.stringify([key, field])
    let isSpared = known.get(name)
    if (isSpared === undefined) {
      const purgedVersion = purgedVersionOf(horizon, key, field)
      // A field state that shows nothing is never unset, so it can outlive such a tombstone.
      isSpared = purgedVersion !== -1 &&
        statesOfField(index.get(key), field).some(fieldState =>
          !kindOf(fieldState).isMute(fieldState) && fieldState.epoch < purgedVersion
        )
      known.set(name, isSpared)
    }
    if (isSpared) spared.add(field)
  }
  return spared
}
