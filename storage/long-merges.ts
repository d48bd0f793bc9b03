/**
 * Applies the large diffs and full resyncs that transfers fetch, and journals a transfer while it
 * runs.
 *
 * A long merge takes many time slices, but is still atomic (SPEC S14). Between two steps the shard
 * counts as cold, with the facts that it had before the first step.
 *
 *   resident --a step--> cold --a step--> ... --the last step--> resident, and stored
 *                          +--a call needs its records: all steps at once--^
 *
 * Invariant: no reader, peer or store sees a partial merge, or a delta that results from one.
 */
import { asError } from '../engine/base/thrown.js'
import { JOURNAL_FORM } from '../engine/log/update.js'
import type { MergeResult, UpdateOrRuns } from '../engine/merge.js'
import type { Shard } from '../engine/shard.js'
import type { Steps } from '../engine/time-slices.js'
import type { Horizon } from '../engine/tombstones/horizon.js'
import type { CompactionScheduler } from './compaction.js'
import type { ColdShard } from './residency.js'
import type { ShardTable } from './shard-table.js'
import type { Persister } from './write-behind.js'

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
    table.markResident(found)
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

/*
 * A journal stores the replies of a long transfer, so that the node can resume it after a restart
 * (SPEC R31). Its pages lie among the deltas of their shard, but are never merged from there. A
 * compaction would delete them, so the shard is compacted only after its journal has ended.
 *
 * Invariant: a shard has at most one open journal.
 */

export class Journals {
  readonly #table: ShardTable
  readonly #persister: Persister
  readonly #compactions: CompactionScheduler
  #restored = new Map<number, Uint8Array[]>()

  constructor (table: ShardTable, persister: Persister, compactions: CompactionScheduler) {
    this.#table = table
    this.#persister = persister
    this.#compactions = compactions
  }

  isOpen (shard: number): boolean {
    return this.#compactions.isHeld(shard)
  }

  /**
   * Whether a journal of the shard may begin. The delta log of a cold shard accepts only updates.
   */
  mayBegin (shard: number): boolean {
    return !this.isOpen(shard) && !this.#table.isSpilled(shard)
  }

  append (shard: number, page: Uint8Array): void {
    this.#open(shard)
    const delta = new Uint8Array(page.length + 1).fill(JOURNAL_FORM, 0, 1)
    delta.set(page, 1)
    this.#persister.delta(shard, delta)
  }

  /** Takes a journal page that was read from the store. */
  restore (shard: number, delta: Uint8Array): void {
    if (this.#table.topology.isParent(shard)) return // peers no longer answer for a parent
    this.#open(shard)
    const pages = this.#restored.get(shard) ?? []
    pages.push(delta.subarray(1))
    this.#restored.set(shard, pages)
  }

  /** Returns the restored pages by shard, only once. The caller must end each journal. */
  takeRestored (): Map<number, Uint8Array[]> {
    const restored = this.#restored
    this.#restored = new Map()
    return restored
  }

  end (shard: number): void {
    this.#compactions.release(shard)
  }

  #open (shard: number): void {
    this.#table.open(shard) // an absent shard is never compacted
    this.#compactions.hold(shard)
  }
}
