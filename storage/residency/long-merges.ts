/**
 * Merges and resets that take many turns of the event loop, and are atomic all the same (SPEC S14).
 * Between two steps the shard is cold, with the facts that it had before the first.
 *
 *   resident --a step--> cold --a step--> ... --the last step--> resident, and stored
 *                          +--a call needs its records: all steps at once--^
 *
 *   invariants   no reader, peer or store sees a part of a merge, or a delta that follows from it
 */
import { asError } from '../../engine/base/thrown.js'
import type { Floor } from '../../engine/garbage/floor.js'
import type { MergeResult, UpdateOrRuns } from '../../engine/merge/merging.js'
import type { Shard } from '../../engine/shard.js'
import type { Steps } from '../../engine/steps.js'
import type { Folds } from '../folds.js'
import type { ColdShard } from './residency.js'
import type { ShardTable } from './shard-table.js'

export interface LongMergesParts {
  readonly table: ShardTable
  readonly folds: Folds
  /** Stores an update, as a delta. */
  readonly store: (shard: number, update: Uint8Array) => void
  readonly onMerged: (shard: number, maxStamp: number) => void
  /** Takes the deltas that were kept back. */
  readonly onDelta: (shard: number, delta: Uint8Array) => void
}

interface LongMerge {
  readonly found: Shard
  readonly before: ColdShard
  readonly steps: Steps<MergeResult>
  readonly deltas: Uint8Array[]
  readonly resumeFolds: () => void
  outcome?: MergeResult | Error
}

export class LongMerges {
  readonly #parts: LongMergesParts
  readonly #underWay = new Map<number, LongMerge>()

  constructor (parts: LongMergesParts) {
    this.#parts = parts
  }

  has (shard: number): boolean {
    return this.#underWay.size > 0 && this.#underWay.has(shard)
  }

  /**
   * As ShardSet.merge for a diff, or with a floor as ShardSet.reset.
   * @returns `gap` also where the shard was dropped meanwhile
   */
  *run (shard: number, diff: UpdateOrRuns, floor: Floor | null): Steps<MergeResult> {
    const found = this.#parts.table.open(shard)
    const merge: LongMerge = {
      found,
      before: factsOf(found),
      steps: this.#steps(found, diff, floor),
      deltas: [],
      resumeFolds: this.#parts.folds.pause(shard)
    }
    this.#underWay.set(shard, merge)
    while (this.#step(merge)) yield
    if (merge.outcome instanceof Error) throw merge.outcome
    return merge.outcome ?? { outcome: 'gap' }
  }

  /** Does the steps of the shard's merge, until it has none under way. */
  *settle (shard: number): Steps {
    for (let merge; (merge = this.#underWay.get(shard)) !== undefined;) if (this.#step(merge)) yield
  }

  /** @returns whether the delta, which the shard has made itself, is kept back */
  keeps (shard: number, delta: Uint8Array): boolean {
    return this.#underWay.get(shard)?.deltas.push(delta) !== undefined
  }

  /** For a shard that is dropped. */
  forget (shard: number): void {
    this.#underWay.get(shard)?.resumeFolds()
    this.#underWay.delete(shard)
  }

  /** @returns whether there are more */
  #step (merge: LongMerge): boolean {
    const { table, onDelta, onMerged } = this.#parts
    const { found, found: { shard }, before, steps, deltas } = merge
    if (this.#underWay.get(shard) !== merge) return false
    table.warm(found)
    try {
      const step = steps.next()
      if (step.done !== true) {
        table.cool(before)
        return true
      }
      merge.outcome = step.value
    } catch (error) {
      merge.outcome = asError(error)
    }
    this.forget(shard)
    for (const delta of deltas) onDelta(shard, delta)
    if (merge.outcome instanceof Error) onMerged(shard, 0) // some of it may be
    else if (merge.outcome.outcome === 'merged') onMerged(shard, merge.outcome.maxStamp)
    return false
  }

  *#steps (found: Shard, diff: UpdateOrRuns, floor: Floor | null): Steps<MergeResult> {
    const { folds, store } = this.#parts
    const result = yield* found.merging(diff, floor)
    if (result.outcome !== 'merged') return result
    found.flush()
    // After a restart nobody would make the writes that follow from it. Of several deltas a crash
    // could leave some, so only a snapshot stores them with it.
    const hasWritten = (this.#underWay.get(found.shard)?.deltas.length ?? 0) > 0
    if (hasWritten || floor !== null || Array.isArray(diff) || result.isTrimmed === true) {
      yield* folds.whole(found)
    } else store(found.shard, diff)
    return result
  }
}

/** Upkeep finds nothing to do by them. Deleted records count: to tell them takes a walk. */
function factsOf (found: Shard): ColdShard {
  const { shard, stateVector, known, digest, floor, index, liveEntries, deadEntries } = found
  return {
    shard,
    stateVector: new Map(stateVector),
    known: new Map(known),
    digest,
    floor,
    counts: { records: index.size, liveEntries, deadEntries },
    newestVersion: Infinity,
    oldestTombstone: Infinity,
    nextExpiry: Infinity
  }
}
