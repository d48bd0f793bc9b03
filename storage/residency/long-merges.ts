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
import type { Horizon } from '../../engine/garbage/floor.js'
import type { MergeResult, UpdateOrRuns } from '../../engine/merge/merging.js'
import type { Shard } from '../../engine/shard.js'
import type { Steps } from '../../engine/steps.js'
import type { CompactionScheduler } from '../folds.js'
import type { ColdShard } from './residency.js'
import type { ShardTable } from './shard-table.js'

export interface LongMergesParts {
  readonly table: ShardTable
  readonly compactions: CompactionScheduler
  /** Stores an update as a delta. */
  readonly store: (shard: number, update: Uint8Array) => void
  readonly onMerged: (shard: number, maxStamp: number) => void
  /** Receives the deltas that were held back during the merge. */
  readonly onDelta: (shard: number, delta: Uint8Array) => void
}

interface LongMerge {
  readonly found: Shard
  readonly before: ColdShard
  readonly steps: Steps<MergeResult>
  readonly deltas: Uint8Array[]
  readonly resumeCompactions: () => void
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
   * Like ShardSet.merge for a diff. With a GC horizon, it does a full resync like ShardSet.reset.
   * @returns `gap` also if the shard was dropped meanwhile
   */
  *run (shard: number, diff: UpdateOrRuns, horizon: Horizon | null): Steps<MergeResult> {
    const found = this.#parts.table.open(shard)
    const merge: LongMerge = {
      found,
      before: factsOf(found),
      steps: this.#steps(found, diff, horizon),
      deltas: [],
      resumeCompactions: this.#parts.compactions.pause(shard)
    }
    this.#underWay.set(shard, merge)
    while (this.#step(merge)) yield
    if (merge.outcome instanceof Error) throw merge.outcome
    return merge.outcome ?? { outcome: 'gap' }
  }

  /** Runs the remaining steps, until the shard has no merge in progress. */
  *settle (shard: number): Steps {
    for (let merge; (merge = this.#underWay.get(shard)) !== undefined;) if (this.#step(merge)) yield
  }

  /** Holds back a delta of the shard's own, if a merge is in progress. @returns whether it did */
  keeps (shard: number, delta: Uint8Array): boolean {
    return this.#underWay.get(shard)?.deltas.push(delta) !== undefined
  }

  /** Abandons the merge of a shard that is dropped. */
  forget (shard: number): void {
    this.#underWay.get(shard)?.resumeCompactions()
    this.#underWay.delete(shard)
  }

  /** @returns whether steps remain */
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
    if (merge.outcome instanceof Error) onMerged(shard, 0) // a part of it may be merged
    else if (merge.outcome.outcome === 'merged') onMerged(shard, merge.outcome.maxStamp)
    return false
  }

  *#steps (found: Shard, diff: UpdateOrRuns, horizon: Horizon | null): Steps<MergeResult> {
    const { compactions, store } = this.#parts
    const result = yield* found.merging(diff, horizon)
    if (result.outcome !== 'merged') return result
    found.flush()
    // A merge may cause local writes, which a restart would not repeat. A crash could keep only
    // some of several deltas, so only a snapshot stores these writes atomically with the merge.
    const hasWritten = (this.#underWay.get(found.shard)?.deltas.length ?? 0) > 0
    if (hasWritten || horizon !== null || Array.isArray(diff) || result.isTrimmed === true) {
      yield* compactions.whole(found)
    } else store(found.shard, diff)
    return result
  }
}

/**
 * These facts give maintenance nothing to do. The record count includes deleted records, because
 * excluding them takes a scan.
 */
function factsOf (found: Shard): ColdShard {
  const { shard, stateVector, known, digest, horizon, index, liveEntries, deadEntries } = found
  return {
    shard,
    stateVector: new Map(stateVector),
    known: new Map(known),
    digest,
    horizon,
    counts: { records: index.size, liveEntries, deadEntries },
    newestVersion: Infinity,
    oldestTombstone: Infinity,
    nextExpiry: Infinity
  }
}
