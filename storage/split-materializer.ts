/**
 * Materializes child shards after a split or a merge: replaces their parents in memory and in the
 * store (SPEC R61, R62).
 *
 *   intact parent --steps--> children resident, snapshots queued --stored--> parent dropped
 *
 * The parent sweep runs one step at a time (split-sweep.ts). A caller that needs the records of an
 * unmaterialized shard runs the remaining steps at once.
 *
 * Invariant: the first thing stored of a child shard is a snapshot with its records from all its
 * parents.
 */
import { MillpondError, UnavailableError } from '../engine/errors.js'
import type { MergeResult, Shard } from '../engine/shard.js'
import { partitionDelta, type SplitSource, ShardSplit } from '../engine/split.js'
import { finish, type Steps } from '../engine/time-slices.js'
import { isThenable } from '../engine/checks/arguments.js'
import { ColdShardError, onlyIfResident, type MaterializationStage } from './residency.js'
import type { LongMerges } from './long-merges.js'
import type { ShardTable } from './shard-table.js'
import type { ShardSetContext } from './shard-set-context.js'
import type { TombstonePageReader } from './tombstone-pages.js'

/** Accounts for the memory of parents, if shards can be cold. */
export interface ParentMemory {
  /** Replaces the estimated size of a resident shard by a measured one. */
  measuring(shard: number): Steps
  /** Whether cold reads are queued for the shard. */
  isAwaited(shard: number): boolean
  /**
   * @param stage Default: `due`
   * @throws UnavailableError if these shards and their child shards do not fit in memory together
   */
  assertCapacityForChildren(parents: readonly number[], stage?: MaterializationStage): void
}

/** The part of ShardSet that is needed here. */
interface Shards {
  readonly table: ShardTable
  readonly coldAccess: ParentMemory | undefined
  during(shard: number, work: () => Promise<void>): Promise<void>
  mergeSoon(shard: number, delta: Uint8Array): MergeResult | Promise<MergeResult>
  readonly context: ShardSetContext
  readonly longMerges: LongMerges
  readonly pageReader: TombstonePageReader | undefined
}

export interface MaterializationParts {
  readonly begin: (shard: number, incarnation: number) => Shard
  /** Removes a parent from memory. */
  readonly forget: (parent: number) => void
}

/** When two outcomes are combined, the later one in this list wins. */
const OUTCOMES = ['known', 'merged', 'gap', 'refused'] as const

export class Materializer {
  /** Parents that remain only in the store. */
  readonly leftOver = new Set<number>()
  /** By shard, the wait that callers share until it is materialized (see whenMaterialized). */
  readonly waits = new Map<number, { readonly materialized: Promise<void>, dueMs: number }>()
  readonly #underWay = new Map<number, ShardSplit>()

  constructor (
    private readonly shards: Shards,
    private readonly parts: MaterializationParts
  ) {}

  /** Replaces a parent at once. @throws the same errors as `step` */
  now (parent: number): void {
    finish(this.measuring(parent))
    while (!this.step(parent));
  }

  /**
   * Measures the parents, for callers that run the steps without the pauses in which a freshly
   * hydrated parent would be measured. Its estimate may be a fifth of its real size.
   */
  *measuring (parent: number): Steps {
    for (const [each] of this.shards.table.lineage.relatedParentsOf(parent)) {
      yield* this.shards.coldAccess?.measuring(each) ?? []
    }
  }

  /**
   * Whether cold reads wait for this parent, or for one that is replaced with it. These go first.
   */
  isAwaited (parent: number): boolean {
    return this.shards.table.lineage.relatedParentsOf(parent).some(([it]) =>
      this.shards.coldAccess?.isAwaited(it) === true
    )
  }

  /**
   * Keeps in memory the parents that the steps of this one need.
   * @throws the same errors as ShardSet.during
   */
  async withRelatedParents (parent: number, work: () => Promise<void>): Promise<void> {
    const needed = this.shards.table.lineage.relatedParentsOf(parent).filter(([, routes]) =>
      routes.length > 0
    )
    this.shards.coldAccess?.assertCapacityForChildren(needed.map(([it]) => it))
    await needed.reduce((inner, [it]) => () => this.shards.during(it, inner), work)()
  }

  /**
   * @returns whether the parent is gone
   * @throws ColdShardError if it or a related parent is cold, or cold reads wait for them;
   *   StoreError if their tombstone pages cannot be read now
   */
  step (parent: number): boolean {
    const { lineage } = this.shards.table
    if (!lineage.parents.has(parent)) return true
    if (this.isAwaited(parent)) throw new ColdShardError(parent)
    const related = lineage.relatedParentsOf(parent)
    const [first, routes] = related[0] as typeof related[number]
    if (routes.length > 0) {
      const sources = related.map(([it, ways]) => ({ parent: this.#resident(it), routes: ways }))
      const begun = this.#underWay.get(first)
      const split = begun?.isValidFor(sources) === true ? begun : this.#begin(sources)
      this.#underWay.delete(first) // if the step fails, the split starts over
      // A freshly hydrated parent is measured only after the first steps.
      this.shards.coldAccess?.assertCapacityForChildren(related.map(([it]) => it), 'begun')
      if (!split.step()) {
        this.#underWay.set(first, split)
        return false
      }
      this.#settle(split)
      this.#inheritDamage(sources)
    }
    for (const [each] of related) {
      this.#underWay.delete(each)
      this.parts.forget(each)
      this.leftOver.add(each)
    }
    return true
  }

  #resident (parent: number): Shard {
    finish(this.shards.longMerges.settle(parent))
    const found = onlyIfResident(this.shards.table.at(parent))
    if (found === undefined) throw new ColdShardError(parent)
    return found
  }

  #begin (sources: readonly SplitSource[]): ShardSplit {
    const { shards, shards: { table: { topology }, context } } = this
    shards.coldAccess?.assertCapacityForChildren(sources.map(({ parent }) => parent.shard))
    const incarnations = new Map<number, number>()
    for (const { parent, routes } of sources) {
      // A child shard would not know at which clock the parent's incarnation had ended.
      const incarnation = parent.hasRetiredItself ? context.drawIncarnation() : parent.incarnation
      for (const [child, shift] of routes) {
        if (shift === 0) incarnations.set(child, incarnation)
        else if (!incarnations.has(child)) {
          incarnations.set(child, shards.table.incarnationOf(child))
        }
      }
    }
    const children = [...incarnations].map(([child, incarnation]) =>
      this.parts.begin(child, incarnation)
    )
    return new ShardSplit(sources, children, topology, context.persister.isReadBack)
  }

  #settle ({ children }: ShardSplit): void {
    const { shards, shards: { context: { persister } } } = this
    for (const [found, compacted] of children) {
      shards.table.writeAs(found.shard, found.incarnation)
      shards.table.markResident(found)
      compacted?.blocks.forEach((block, index) => persister.block(found.shard, index, block))
      if (compacted !== null) persister.snapshot(found.shard, compacted.snapshot)
    }
  }

  /** The children of a parent with damaged tombstone pages have to fetch those in its place. */
  #inheritDamage (sources: readonly SplitSource[]): void {
    const { pageReader } = this.shards
    for (const { parent, routes } of sources) {
      if (pageReader?.isIncomplete(parent.shard) !== true) continue
      for (const [child] of routes) pageReader.onLost(child)
    }
  }

  /**
   * Call this when a peer has a diff for the shard. It freezes parents whose children do not fit in
   * memory: they can never merge the diff, and would keep answering gets with stale records.
   */
  fallBehind (shard: number): void {
    const { lineage } = this.shards.table
    for (const [source] of lineage.sourcesOf(shard)) {
      try {
        this.shards.coldAccess?.assertCapacityForChildren(
          lineage.relatedParentsOf(source).map(([parent]) => parent)
        )
      } catch (error) {
        if (!(error instanceof UnavailableError)) throw error
        onlyIfResident(this.shards.table.at(source))?.flush() // a frozen parent buffers nothing
        lineage.freeze(source)
      }
    }
  }

  /** Call this when a parent is dropped with its placement group. */
  forget (parent: number): void {
    this.#underWay.delete(parent)
    this.leftOver.delete(parent)
  }

  /** Merges a live delta from a replica that had not replaced the parent yet (SPEC R63). */
  mergeLate (parent: number, delta: Uint8Array): MergeResult | Promise<MergeResult> {
    const { shards, shards: { context: { topology, limits } } } = this
    let parts: Array<[child: number, delta: Uint8Array]>
    try {
      parts = partitionDelta([parent, delta], topology, limits)
    } catch (error) {
      if (!(error instanceof MillpondError)) throw error
      // a repair hits the same error, and reports it
      return { outcome: 'refused', reason: error.code }
    }
    const results = parts.map(part => shards.mergeSoon(...part))
    return results.some(isThenable)
      ? Promise.all(results.map(result => Promise.resolve(result))).then(worstOf)
      : worstOf(results as MergeResult[])
  }
}

function worstOf (results: readonly MergeResult[]): MergeResult {
  return results.reduce((a, b) => OUTCOMES.indexOf(b.outcome) > OUTCOMES.indexOf(a.outcome) ? b : a)
}
