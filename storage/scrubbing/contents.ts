/**
 * The contents of the shards of one cache as the scrub reads and mends them, wherever they are.
 *
 *              read from                 mended
 *   resident   memory, and its store     in memory; a fold stores it
 *   cold       its store                 as a guest
 *   oversize   its store                 by a cold fold
 *
 *   invariants   only a snapshot brings a mend into the store: after a kill the shard is as it was
 *                before, or whole
 */
import { pause } from '../../engine/base/pause.js'
import { StoreError, UpdateRefusedError } from '../../engine/errors.js'
import type { Entry } from '../../engine/record/entry.js'
import type { Mending } from '../../engine/scrub/mending.js'
import { redeliveries } from '../../engine/scrub/redelivery.js'
import { passResident } from '../../engine/scrub/resident-pass.js'
import { bucketsFor, differingBuckets, ShardTally, type Sums,
  type TallyTerms } from '../../engine/scrub/tally.js'
import { inTurns } from '../../engine/steps.js'
import { intervals } from '../../engine/timing.js'
import { onlyIfResident } from '../residency/residency.js'
import type { ShardSet } from '../shard-set.js'
import { SpillingShardSet } from '../spilling-shard-set.js'
import type { ScrubPace } from './pace.js'
import { passStored } from './stored-pass.js'

/** `unknown`: its checksums hold, or it is being stored anew. `none`: it is not read. */
export type StoreFinding = 'same' | 'differs' | 'unknown' | 'none'

interface MendListener {
  /** Merges a delta here, and sends it to the other holders. */
  readonly publish: (delta: Uint8Array) => void
  /** Is not called where nothing changed. It is told whether consumers get all records again. */
  readonly onStored: (isDeliveredAgain: boolean) => void
}

export class ShardContents {
  readonly #shards: ShardSet
  readonly #spilling: SpillingShardSet | undefined
  readonly #pace: ScrubPace

  constructor (shards: ShardSet, pace: ScrubPace) {
    this.#shards = shards
    this.#spilling = shards instanceof SpillingShardSet ? shards : undefined
    this.#pace = pace
  }

  bucketsOf (shard: number): number {
    const at = this.#shards.at(shard)
    const counts = at.state === 'cold' ? at.facts.counts : onlyIfResident(at)
    return bucketsFor(counts?.liveEntries ?? 0, this.#pace.limits)
  }

  /**
   * Damage that it meets in a cold shard is set aside, as by any read (SPEC S20).
   * @returns null where the shard cannot be compared at this cut
   * @throws StoreError, ClosedError, UpdateRefusedError
   */
  async sums (
    shard: number,
    terms: TallyTerms,
    onCounted?: (entry: Entry, bucket: number) => void
  ): Promise<Sums | null> {
    const [shards, pace, cold] = [this.#shards, this.#pace, this.#spilling?.cold]
    const tally = new ShardTally(terms, pace.limits, onCounted)
    const pass = this.#passOf(shard, terms, tally)
    const found = onlyIfResident(shards.at(shard))
    if (found !== undefined) {
      const steps = shards.whileResident(found, passResident(found, terms.cut, pass.take))
      return await inTurns(steps, pace, pace) === true ? tally.sums : null
    }
    if (cold === undefined || !shards.isSpilled(shard) || shards.isPutOff(shard)) return null
    const outcome = await passStored(cold, pass)
    if (outcome === 'damaged') await cold.during(shard, async () => {}, false)
    return outcome === 'read' ? tally.sums : null
  }

  #passOf (shard: number, { cut }: TallyTerms, tally: ShardTally) {
    const pace = this.#pace
    const take = (entry: Entry): void => {
      pace.count(entry)
      tally.take(entry)
    }
    return { shard, cut, pace, take }
  }

  /**
   * Holds a resident shard against its store. Damaged blobs are set aside, and the shard is stored
   * anew. @throws as sums
   */
  async checkStore (shard: number): Promise<StoreFinding> {
    const { folds, context: { persister } } = this.#shards
    const [cold, found] = [this.#spilling?.cold, onlyIfResident(this.#shards.at(shard))]
    if (cold === undefined || found === undefined || persister.isFailing) return 'none'
    const isBehind = folds.concerns(shard)
    const terms = { cut: new Map(found.known), buckets: this.bucketsOf(shard), leftOut: NONE }
    const tally = new ShardTally(terms, this.#pace.limits)
    const resume = folds.pause(shard)
    const outcome = await passStored(cold, this.#passOf(shard, terms, tally))
      .catch((error: unknown) => {
        if (error instanceof UpdateRefusedError) return 'malformed' as const
        throw error
      }).finally(resume)
    const isHere = (): boolean => onlyIfResident(this.#shards.at(shard)) === found
    if (!isHere()) return 'none'
    if (outcome === 'damaged') await cold.hydrating.mend(shard)
    // A store that has found the damage itself is being mended.
    if (outcome === 'damaged' && folds.concerns(shard)) return 'unknown'
    if (outcome === 'damaged' || outcome === 'malformed') return 'differs'
    const stored = outcome === 'read' && !isBehind ? tally.sums : null
    const inMemory = stored && await this.sums(shard, terms)
    if (stored === null || inMemory === null || !isHere()) return 'unknown'
    return differingBuckets(stored, inMemory).length === 0 ? 'same' : 'differs'
  }

  /** Resolves as storeAnew. @throws StoreError, ClosedError; what `publish` throws */
  async mend (shard: number, mending: Mending, { publish, onStored }: MendListener): Promise<void> {
    const shards = this.#shards
    if (shards.isOversize(shard)) {
      // Each replica would take the shard as a guest for the copies.
      const isMended = await this.#spilling?.mendCold(shard, mending)
      if (isMended === true) await this.#whenStored(shard, () => onStored(false))
      if (isMended !== undefined) return
    }
    await shards.during(shard, async () => {
      const found = onlyIfResident(shards.at(shard))
      if (this.#pace.isClosed || found?.mend(mending) !== true) return
      let isDeliveredAgain = false
      const stored = this.storeAnew(shard, () => onStored(isDeliveredAgain))
      stored.catch(() => {}) // it is awaited unless `publish` throws
      const heir = shards.context.drawIncarnation()
      // A key may have turned into that of a record of another shard. Consumers would delete it.
      const keys = [...mending.records.keys()].filter(key => shards.topology.shardOf(key) === shard)
      const deltas = redeliveries(found, keys, heir)
      deltas.forEach(publish)
      isDeliveredAgain = deltas.length > 0 && keys.length === mending.records.size
      await stored
    })
  }

  /**
   * Resolves once the store has a resident shard as it is now. Where that may take hours, because
   * the store fails or a transfer keeps the fold back, it resolves at once: the scrub and all
   * takeovers of the cache wait for it. `onStored` is called later then.
   * @throws ClosedError
   */
  storeAnew (shard: number, onStored: () => void): Promise<void> {
    const { folds } = this.#shards
    folds.restart(shard)
    folds.soon(shard)
    return this.#whenStored(shard, onStored)
  }

  #whenStored (shard: number, onStored: () => void): Promise<void> {
    return new Promise((goOn, fail) => {
      this.#untilStored(shard, goOn).then(onStored).then(goOn, fail)
    })
  }

  async #untilStored (shard: number, onHeldUp: () => void): Promise<void> {
    const { folds, context: { persister } } = this.#shards
    while (await this.#pace.inTurn(() => folds.concerns(shard))) {
      folds.hurry(shard)
      if (folds.isHeld(shard)) onHeldUp()
      await pause(this.#pace.ports.timers, intervals.scrubRestMs)
    }
    for (;;) {
      try {
        return await persister.synced()
      } catch (error) {
        if (!(error instanceof StoreError)) throw error
        onHeldUp() // the persister has told of it, and tries again after a pause
      }
    }
  }
}

const NONE: ReadonlySet<number> = new Set()
