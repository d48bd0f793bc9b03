/**
 * The contents of the shards of one cache as the scrub reads and repairs them, wherever they are.
 *
 *              read from                 repaired
 *   resident   memory, and its store     in memory; a fold stores it
 *   cold       its store                 as a guest
 *   oversize   its store                 by a cold fold
 *
 *   invariants   only a snapshot brings a repair into the store: after a kill the shard is as it was
 *                before, or whole
 */
import { pause } from '../../engine/base/pause.js'
import { StoreError, UpdateRefusedError } from '../../engine/errors.js'
import type { Entry } from '../../engine/record/entry.js'
import type { RecordRepair } from '../../engine/scrub/mending.js'
import { redeliveries } from '../../engine/scrub/redelivery.js'
import { scrubResident } from '../../engine/scrub/resident-pass.js'
import { bucketsFor, differingBuckets, ShardChecksums, type Sums,
  type ChecksumParams } from '../../engine/scrub/tally.js'
import { runInSlices } from '../../engine/steps.js'
import { intervals } from '../../engine/timing.js'
import { onlyIfResident } from '../residency/residency.js'
import type { ShardSet } from '../shard-set.js'
import { SpillingShardSet } from '../spilling-shard-set.js'
import type { ScrubThrottle } from './pace.js'
import { passStored } from './stored-pass.js'

/**
 * `unknown`: the checksums are valid but no comparison was possible, or the shard is being stored
 * again. `none`: the store was not checked.
 */
export type StoreFinding = 'same' | 'differs' | 'unknown' | 'none'

interface RepairListener {
  /** Merges a delta locally, and sends it to the other replicas. */
  readonly publish: (delta: Uint8Array) => void
  /**
   * Not called if nothing changed. The argument says whether consumers get all repaired records
   * again.
   */
  readonly onStored: (isDeliveredAgain: boolean) => void
}

export class ShardContents {
  readonly #shards: ShardSet
  readonly #spilling: SpillingShardSet | undefined
  readonly #pace: ScrubThrottle

  constructor (shards: ShardSet, pace: ScrubThrottle) {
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
   * Computes the shard's checksums. Damage found in a cold shard is quarantined, as by any read
   * (SPEC S20).
   * @returns null if the shard cannot be compared at this cut
   * @throws StoreError, ClosedError, UpdateRefusedError
   */
  async sums (
    shard: number,
    terms: ChecksumParams,
    onCounted?: (entry: Entry, bucket: number) => void
  ): Promise<Sums | null> {
    const [shards, pace, cold] = [this.#shards, this.#pace, this.#spilling?.cold]
    const tally = new ShardChecksums(terms, pace.limits, onCounted)
    const pass = this.#passOf(shard, terms, tally)
    const found = onlyIfResident(shards.at(shard))
    if (found !== undefined) {
      const steps = shards.whileResident(found, scrubResident(found, terms.cut, pass.take))
      return await runInSlices(steps, pace, pace) === true ? tally.sums : null
    }
    if (cold === undefined || !shards.isSpilled(shard) || shards.isDeferred(shard)) return null
    const outcome = await passStored(cold, pass)
    if (outcome === 'damaged') await cold.during(shard, async () => {}, false)
    return outcome === 'read' ? tally.sums : null
  }

  #passOf (shard: number, { cut }: ChecksumParams, tally: ShardChecksums) {
    const pace = this.#pace
    const take = (entry: Entry): void => {
      pace.count(entry)
      tally.take(entry)
    }
    return { shard, cut, pace, take }
  }

  /**
   * Compares a resident shard with its stored copy. Damaged blobs are quarantined, and the shard is
   * stored again.
   * @throws the same errors as `sums`
   */
  async checkStore (shard: number): Promise<StoreFinding> {
    const { compactions, context: { persister } } = this.#shards
    const [cold, found] = [this.#spilling?.cold, onlyIfResident(this.#shards.at(shard))]
    if (cold === undefined || found === undefined || persister.isFailing) return 'none'
    const isBehind = compactions.isPending(shard)
    const terms = { cut: new Map(found.known), buckets: this.bucketsOf(shard), leftOut: NONE }
    const tally = new ShardChecksums(terms, this.#pace.limits)
    const resume = compactions.pause(shard)
    const outcome = await passStored(cold, this.#passOf(shard, terms, tally))
      .catch((error: unknown) => {
        if (error instanceof UpdateRefusedError) return 'malformed' as const
        throw error
      }).finally(resume)
    const isHere = (): boolean => onlyIfResident(this.#shards.at(shard)) === found
    if (!isHere()) return 'none'
    if (outcome === 'damaged') await cold.hydrating.mend(shard)
    // If the store has found the damage itself, a repair is already in progress.
    if (outcome === 'damaged' && compactions.isPending(shard)) return 'unknown'
    if (outcome === 'damaged' || outcome === 'malformed') return 'differs'
    const stored = outcome === 'read' && !isBehind ? tally.sums : null
    const inMemory = stored && await this.sums(shard, terms)
    if (stored === null || inMemory === null || !isHere()) return 'unknown'
    return differingBuckets(stored, inMemory).length === 0 ? 'same' : 'differs'
  }

  /**
   * Repairs records, and resolves like `storeAgain`.
   * @throws StoreError, ClosedError; what `publish` throws
   */
  async mend (shard: number, repairing: RecordRepair, { publish, onStored }: RepairListener): Promise<void> {
    const shards = this.#shards
    if (shards.isOversize(shard)) {
      // Nothing is redelivered: each replica would have to load the whole shard for the copies.
      const isRepaired = await this.#spilling?.repairCold(shard, repairing)
      if (isRepaired === true) await this.#whenStored(shard, () => onStored(false))
      if (isRepaired !== undefined) return
    }
    await shards.during(shard, async () => {
      const found = onlyIfResident(shards.at(shard))
      if (this.#pace.isClosed || found?.mend(repairing) !== true) return
      let isDeliveredAgain = false
      const stored = this.storeAgain(shard, () => onStored(isDeliveredAgain))
      stored.catch(() => {}) // it is awaited below, unless `publish` throws
      const child = shards.context.drawIncarnation()
      // Corruption may have turned a key into that of a record in another shard. Consumers would
      // delete that record.
      const keys = [...repairing.records.keys()].filter(key => shards.topology.shardOf(key) === shard)
      const deltas = redeliveries(found, keys, child)
      deltas.forEach(publish)
      isDeliveredAgain = deltas.length > 0 && keys.length === repairing.records.size
      await stored
    })
  }

  /**
   * Resolves once the store has the current state of a resident shard. That may take hours if the
   * store fails or a transfer holds the compaction back. In that case it resolves at once and calls
   * `onStored` later, because the scrub and all writer compactions of the cache wait for it.
   * @throws ClosedError
   */
  storeAgain (shard: number, onStored: () => void): Promise<void> {
    const { compactions } = this.#shards
    compactions.restart(shard)
    compactions.soon(shard)
    return this.#whenStored(shard, onStored)
  }

  #whenStored (shard: number, onStored: () => void): Promise<void> {
    return new Promise((goOn, fail) => {
      this.#untilStored(shard, goOn).then(onStored).then(goOn, fail)
    })
  }

  async #untilStored (shard: number, onHeldUp: () => void): Promise<void> {
    const { compactions, context: { persister } } = this.#shards
    while (await this.#pace.inTurn(() => compactions.isPending(shard))) {
      compactions.hurry(shard)
      if (compactions.isHeld(shard)) onHeldUp()
      await pause(this.#pace.ports.timers, intervals.scrubRestMs)
    }
    for (;;) {
      try {
        return await persister.synced()
      } catch (error) {
        if (!(error instanceof StoreError)) throw error
        onHeldUp() // the persister has reported it, and retries after a backoff
      }
    }
  }
}

const NONE: ReadonlySet<number> = new Set()
