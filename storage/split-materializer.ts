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
import { ColdShardError, onlyIfResident } from './residency.js'
import type { LongMerges } from './long-merges.js'
import type { ShardTable } from './shard-table.js'
import type { ShardSetContext } from './shard-set-context.js'
import type { TombstonePageReader } from './tombstone-pages.js'

type MaterializationTable = ShardTable & {
  readonly context: ShardSetContext,
  readonly longMerges: LongMerges,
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
    private readonly shards: MaterializationTable,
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
    for (const [each] of this.shards.lineage.relatedParentsOf(parent)) {
      yield* this.shards.measuring(each)
    }
  }

  /**
   * Whether cold reads wait for this parent, or for one that is replaced with it. These go first.
   */
  isAwaited (parent: number): boolean {
    return this.shards.lineage.relatedParentsOf(parent).some(([it]) => this.shards.isAwaited(it))
  }

  /**
   * Keeps in memory the parents that the steps of this one need.
   * @throws the same errors as ShardAccess.during
   */
  async withRelatedParents (parent: number, work: () => Promise<void>): Promise<void> {
    const needed = this.shards.lineage.relatedParentsOf(parent).filter(([, routes]) =>
      routes.length > 0
    )
    this.shards.assertCapacityForChildren(needed.map(([it]) => it))
    await needed.reduce((inner, [it]) => () => this.shards.during(it, inner), work)()
  }

  /**
   * @returns whether the parent is gone
   * @throws ColdShardError where it or its kin is cold, or visits wait for them; StoreError if
   *   their tombstone pages cannot be read now
   */
  step (parent: number): boolean {
    const { lineage } = this.shards
    if (!lineage.parents.has(parent)) return true
    if (this.isAwaited(parent)) throw new ColdShardError(parent)
    const related = lineage.relatedParentsOf(parent)
    const [first, routes] = related[0] as typeof related[number]
    if (routes.length > 0) {
      const bequests = related.map(([it, ways]) => ({ parent: this.#resident(it), routes: ways }))
      const begun = this.#underWay.get(first)
      const split = begun?.isValidFor(bequests) === true ? begun : this.#begin(bequests)
      this.#underWay.delete(first) // if the step fails, the split starts over
      // A freshly hydrated parent is measured only after the first steps.
      this.shards.assertCapacityForChildren(related.map(([it]) => it), 'begun')
      if (!split.step()) {
        this.#underWay.set(first, split)
        return false
      }
      this.#settle(split)
      this.#inheritDamage(bequests)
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
    const found = onlyIfResident(this.shards.at(parent))
    if (found === undefined) throw new ColdShardError(parent)
    return found
  }

  #begin (bequests: readonly SplitSource[]): ShardSplit {
    const { shards, shards: { topology, context } } = this
    shards.assertCapacityForChildren(bequests.map(({ parent }) => parent.shard))
    const incarnations = new Map<number, number>()
    for (const { parent, routes } of bequests) {
      // A child shard would not know at which clock the parent's incarnation had ended.
      const incarnation = parent.hasRetiredItself ? context.drawIncarnation() : parent.incarnation
      for (const [child, shift] of routes) {
        if (shift === 0) incarnations.set(child, incarnation)
        else if (!incarnations.has(child)) incarnations.set(child, shards.incarnationOf(child))
      }
    }
    const children = [...incarnations].map(([child, incarnation]) =>
      this.parts.begin(child, incarnation)
    )
    return new ShardSplit(bequests, children, topology, context.persister.isReadBack)
  }

  #settle ({ children }: ShardSplit): void {
    const { shards, shards: { context: { persister } } } = this
    for (const [found, folded] of children) {
      shards.writeAs(found.shard, found.incarnation)
      shards.warm(found)
      folded?.blocks.forEach((block, index) => persister.block(found.shard, index, block))
      if (folded !== null) persister.snapshot(found.shard, folded.snapshot)
    }
  }

  /** The children of a parent with damaged tombstone pages have to fetch those in its place. */
  #inheritDamage (bequests: readonly SplitSource[]): void {
    const { pageReader } = this.shards
    for (const { parent, routes } of bequests) {
      if (pageReader?.isIncomplete(parent.shard) !== true) continue
      for (const [child] of routes) pageReader.onLost(child)
    }
  }

  /**
   * Call this when a peer has a diff for the shard. It freezes parents whose children do not fit in
   * memory: they can never merge the diff, and would keep answering gets with stale records.
   */
  fallBehind (shard: number): void {
    const { lineage } = this.shards
    for (const [source] of lineage.sourcesOf(shard)) {
      try {
        this.shards.assertCapacityForChildren(
          lineage.relatedParentsOf(source).map(([parent]) => parent)
        )
      } catch (error) {
        if (!(error instanceof UnavailableError)) throw error
        onlyIfResident(this.shards.at(source))?.flush() // a frozen parent buffers nothing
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
    const { shards, shards: { topology, context: { limits } } } = this
    let parts: Array<[heir: number, delta: Uint8Array]>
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
