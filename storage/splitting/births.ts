/**
 * Puts heirs in the place of their parents, in memory and in the store (SPEC R61, R62).
 *
 *   intact --steps--> the heirs are resident, and wait for the store --stored--> parent dropped
 *
 * The sweep takes a step at a time (parent-sweep.ts). A caller that needs the records of an unborn
 * shard has the rest done at once.
 *
 *   invariants   the first that a store has of an heir is a snapshot with all of its parents
 */
import { MillpondError, UnavailableError } from '../../engine/errors.js'
import type { MergeResult, Shard } from '../../engine/shard.js'
import { partedDelta } from '../../engine/split/parting.js'
import { type Bequest, ShardSplit } from '../../engine/split/shard-split.js'
import { finish, type Steps } from '../../engine/steps.js'
import { isPromised } from '../../engine/checks/plain.js'
import { ColdShardError, onlyIfResident } from '../residency/residency.js'
import type { LongMerges } from '../residency/long-merges.js'
import type { ShardTable } from '../residency/shard-table.js'
import type { ShardSetContext } from '../shard-set-context.js'
import type { TombstonePageReader } from '../tombstone-pages.js'

type BirthTable = ShardTable & {
  readonly context: ShardSetContext,
  readonly longMerges: LongMerges,
  readonly pageReader: TombstonePageReader | undefined
}

export interface BirthParts {
  readonly begin: (shard: number, incarnation: number) => Shard
  /** Forgets all that memory has of a parent. */
  readonly forget: (parent: number) => void
}

/** Of two outcomes the later one in this list stands for both. */
const OUTCOMES = ['known', 'merged', 'gap', 'refused'] as const

export class Births {
  /** Parents of which only the store has something. */
  readonly leftOver = new Set<number>()
  /** By shard, for as long as callers wait for its birth (cold-births.ts). */
  readonly waits = new Map<number, { readonly born: Promise<void>, dueMs: number }>()
  readonly #underWay = new Map<number, ShardSplit>()

  constructor (private readonly shards: BirthTable, private readonly parts: BirthParts) {}

  /** Replaces a parent at once. @throws as `step` */
  now (parent: number): void {
    finish(this.weighing(parent))
    while (!this.step(parent));
  }

  /**
   * For steps that take no rest, in which a parent that was read just now would be weighed. Its
   * guess may be a fifth of its weight.
   */
  *weighing (parent: number): Steps {
    for (const [each] of this.shards.lineage.kinOf(parent)) yield* this.shards.weighing(each)
  }

  /** Whether visits wait for it, or for one that is replaced with it. These go first. */
  isAwaited (parent: number): boolean {
    return this.shards.lineage.kinOf(parent).some(([it]) => this.shards.isAwaited(it))
  }

  /** Keeps the parents in memory that the steps of this one need. @throws as ShardAccess.during */
  async withKin (parent: number, work: () => Promise<void>): Promise<void> {
    const needed = this.shards.lineage.kinOf(parent).filter(([, routes]) => routes.length > 0)
    this.shards.assertRoomForHeirs(needed.map(([it]) => it))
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
    const kin = lineage.kinOf(parent)
    const [first, routes] = kin[0] as typeof kin[number]
    if (routes.length > 0) {
      const bequests = kin.map(([it, ways]) => ({ parent: this.#resident(it), routes: ways }))
      const begun = this.#underWay.get(first)
      const split = begun?.isValidFor(bequests) === true ? begun : this.#begin(bequests)
      this.#underWay.delete(first) // one that fails begins anew
      // A parent that was read just now is weighed only after the first steps.
      this.shards.assertRoomForHeirs(kin.map(([it]) => it), 'begun')
      if (!split.step()) {
        this.#underWay.set(first, split)
        return false
      }
      this.#settle(split)
      this.#inheritDamage(bequests)
    }
    for (const [each] of kin) {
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

  #begin (bequests: readonly Bequest[]): ShardSplit {
    const { shards, shards: { topology, context } } = this
    shards.assertRoomForHeirs(bequests.map(({ parent }) => parent.shard))
    const lives = new Map<number, number>()
    for (const { parent, routes } of bequests) {
      // An heir would not know where the incarnation of the parent had ended.
      const life = parent.hasRetiredItself ? context.drawIncarnation() : parent.incarnation
      for (const [heir, shift] of routes) {
        if (shift === 0) lives.set(heir, life)
        else if (!lives.has(heir)) lives.set(heir, shards.incarnationOf(heir))
      }
    }
    const heirs = [...lives].map(([heir, life]) => this.parts.begin(heir, life))
    return new ShardSplit(bequests, heirs, topology, context.persister.isReadBack)
  }

  #settle ({ heirs }: ShardSplit): void {
    const { shards, shards: { context: { persister } } } = this
    for (const [found, folded] of heirs) {
      shards.writeAs(found.shard, found.incarnation)
      shards.warm(found)
      folded?.blocks.forEach((block, index) => persister.block(found.shard, index, block))
      if (folded !== null) persister.snapshot(found.shard, folded.snapshot)
    }
  }

  /** The children of a parent with damaged tombstone pages have to fetch those in its place. */
  #inheritDamage (bequests: readonly Bequest[]): void {
    const { pageReader } = this.shards
    for (const { parent, routes } of bequests) {
      if (pageReader?.isIncomplete(parent.shard) !== true) continue
      for (const [child] of routes) pageReader.onLost(child)
    }
  }

  /**
   * A peer has a diff of this shard. Parents without room for that heir can never take it, and
   * would go on to answer gets with old records.
   */
  fallBehind (shard: number): void {
    const { lineage } = this.shards
    for (const [source] of lineage.sourcesOf(shard)) {
      try {
        this.shards.assertRoomForHeirs(lineage.kinOf(source).map(([parent]) => parent))
      } catch (error) {
        if (!(error instanceof UnavailableError)) throw error
        onlyIfResident(this.shards.at(source))?.flush() // a spent parent buffers nothing
        lineage.spend(source)
      }
    }
  }

  /** For a parent that is dropped with its placement group. */
  forget (parent: number): void {
    this.#underWay.delete(parent)
    this.leftOver.delete(parent)
  }

  /** Merges a live delta of a replica that had not replaced the parent yet (SPEC R63). */
  mergeLate (parent: number, delta: Uint8Array): MergeResult | Promise<MergeResult> {
    const { shards, shards: { topology, context: { limits } } } = this
    let parts: Array<[heir: number, delta: Uint8Array]>
    try {
      parts = partedDelta([parent, delta], topology, limits)
    } catch (error) {
      if (!(error instanceof MillpondError)) throw error
      return { outcome: 'refused', reason: error.code } // a repair meets the same, and tells it
    }
    const results = parts.map(part => shards.mergeSoon(...part))
    return results.some(isPromised)
      ? Promise.all(results.map(result => Promise.resolve(result))).then(worstOf)
      : worstOf(results as MergeResult[])
  }
}

function worstOf (results: readonly MergeResult[]): MergeResult {
  return results.reduce((a, b) => OUTCOMES.indexOf(b.outcome) > OUTCOMES.indexOf(a.outcome) ? b : a)
}
