/**
 * The shards of a cache whose store can be read while the node runs: some of them are cold. A
 * write or a delta comes to a cold shard in the first of these ways that will do:
 *
 *   blind      the row alone tells that nothing follows from it (engine/cold/blind-writes.ts)
 *   partial shard    a visit reads its records, and ShardSet works on these as on a whole shard
 *   hydrated   the shard is a guest
 *
 *   invariants   a cold shard buffers nothing beyond one call. Each of its deltas goes through
 *                `store`, which keeps its row and its readers up to date
 */
import type { CompactionOptions } from '../engine/write/compacting.js'
import { finish } from '../engine/steps.js'
import { compactColdOperations } from './oversize/cold-compaction.js'
import { withEachShard } from './spilling/visit-series.js'
import { BlockWork } from './oversize/block-work.js'
import { scheduleExpiry } from './oversize/expiry-chore.js'
import { compactColdShard, compactRepaired, type ColdCompactionParts } from './oversize/cold-fold.js'
import type { ColdShard, RecordsNeeded, ShardCallback } from './residency/residency.js'
import { ColdShards } from './spilling/cold-shards.js'
import { emptyShard, type SpillingOptions } from './spilling/spilling-context.js'

import type { Entry } from '../engine/record/entry.js'
import type { Fields } from '../engine/base/values.js'
import type { LargeRead } from '../engine/record/reading.js'
import type { MergeResult, UpdateOrRuns } from '../engine/merge/merging.js'
import { entriesIn, type Run } from '../engine/log/run.js'
import type { Shard } from '../engine/shard.js'
import type { Steps } from '../engine/steps.js'
import { ShardSet } from './shard-set.js'
import { makeShard, type ShardSetContext, type ShardSetListener } from './shard-set-context.js'
import type { MaterializationStage, ColdGcRequest, ColdReadSeries, ColdReadOptions } from './residency/shard-access.js'
import type { Write } from '../engine/write/write.js'
import { decodeUpdate } from '../engine/log/update.js'
import { BlindWrites, isBlindMerge, plainParts, plainRuns } from '../engine/cold/blind-writes.js'
import { freshRuns, metadataAfter, type ColdMetadata } from '../engine/cold/shard-row.js'
import type { RecordRepair } from '../engine/scrub/mending.js'
import { GAP, WaitingDeltas } from './spilling/waiting-deltas.js'
import { awaitedParent, hurryMaterialization, whenMaterialized } from './splitting/cold-births.js'
import { assertCapacityForChildren, bytesWithChildren } from './splitting/room-for-heirs.js'

export class SpillingShardSet extends ShardSet {
  readonly cold: ColdShards
  readonly #waiting = new WaitingDeltas(this)
  /** Within `together`, the blind writes to each cold shard that are not logged yet. */
  #blind: Map<number, BlindWrites> | undefined

  constructor (context: ShardSetContext, listener: ShardSetListener, options: SpillingOptions) {
    const onChange = (shard: number): void => {
      this.cold.account.changed(shard)
      listener.onChange(shard)
    }
    super(context, { ...listener, onChange })
    this.cold = new ColdShards(
      { ...context, ...options, table: this, compactions: this.compactions },
      {
        begin: (shard, incarnation) =>
          emptyShard(context, onEvent => this.begin(shard, incarnation, onEvent)),
        beginPartialShard: shard =>
          emptyShard(
            context,
            onEvent => makeShard(this.shared, shard, this.incarnationOf(shard), { onEvent })
          ),
        discard: shard => this.indexes.drop(shard),
        log: shard => this.queue.log(shard),
        unread: this.cursors.unread,
        restore: (shard, consumerGroup, cursor) => {
          this.cursors.restore(shard, consumerGroup, cursor)
          this.digests.cursorMoved(shard)
        },
        compactColdShard: shard => this.#compactColdShard(shard),
        onLoss: shard => {
          this.merged(shard, 0)
          listener.onLoss?.(shard)
        }
      }
    )
  }

  override warm (found: Shard): void {
    this.cold.account.add(found, this.cold.guessedBytes(found.shard))
    this.cold.readers.forget(found.shard)
    this.cold.windows.forget(found.shard)
    super.warm(found)
  }

  protected override forget (shard: number, later: number): void {
    const { account, readers, windows, hydrating } = this.cold
    super.forget(shard, later)
    account.remove(shard)
    readers.forget(shard)
    windows.forget(shard)
    hydrating.damaged.delete(shard)
    hydrating.withPurges.delete(shard)
  }

  override drop (group: number): void {
    super.drop(group)
    this.cold.cursors.groups.delete(group)
  }

  #partialShardOf (shard: number): Shard | undefined {
    const { current } = this.cold.coldReads
    return current?.shard === shard ? current.partialShard : undefined
  }

  override hydrate (facts: ColdShard): Shard {
    return this.#partialShardOf(facts.shard) ?? super.hydrate(facts)
  }

  override record (shard: number, key: string, ofLarge?: LargeRead): Fields | undefined {
    this.cold.use(shard)
    return super.record(shard, key, ofLarge)
  }

  override headOf (shard: number, key: string): Entry | undefined {
    this.cold.use(shard)
    return super.headOf(shard, key)
  }

  override mustWait (shard: number): boolean {
    if (awaitedParent(this.cold, shard) !== undefined) return true
    return this.isSpilled(shard)
      ? this.cold.coldReads.current?.shard !== shard
      : this.#hasChanges(shard)
  }

  override assertCapacityForChildren (parents: readonly number[], stage: MaterializationStage = 'due'): void {
    assertCapacityForChildren(this.cold, parents, stage)
  }

  override *measuring (shard: number): Steps {
    yield* this.cold.account.measuringOnce(shard)
  }

  override bytesWithChildren (parents: readonly number[]): number {
    return bytesWithChildren(this.cold, parents, 'asked')
  }

  override isAwaited (shard: number): boolean {
    return this.cold.coldReads.queueOf(shard) !== undefined
  }

  override isOversize (shard: number, isForPeer?: boolean): boolean {
    return this.cold.isOversize(shard, isForPeer)
  }

  override storedBytes (shard: number): number {
    return this.context.persister.bytesOf(shard)
  }

  override isDeferred (shard: number): boolean {
    return super.isDeferred(shard) || (this.isSpilled(shard) && this.context.persister.isFailing)
  }

  #hasChanges (shard: number): boolean {
    return (this.cold.coldReads.queueOf(shard)?.changes ?? 0) > 0
  }

  override withShard<T> (
    shard: number,
    need: RecordsNeeded,
    work: ShardCallback<T>,
    terms: ColdReadOptions<T> = {}
  ): T | Promise<T> {
    const { coldReads, spills } = this.cold
    const materialized = whenMaterialized(this.cold, this.materializer, shard)
    if (materialized !== undefined) {
      return materialized.then(() => this.withShard(shard, need, work, terms), terms.instead)
    }
    const kept: ShardCallback<T> = need.kind !== 'whole' ? work : () => {
      spills.keep(shard)
      return work()
    }
    const waits = this.mustWait(shard) || this.isAwaited(shard)
    return waits ? coldReads.add(shard, need, kept, terms) : kept()
  }

  override withEachShard<T> (series: ColdReadSeries<T>): T | Promise<T> {
    return withEachShard(this.cold, series)
  }

  override during<T> (shard: number, work: () => Promise<T>): Promise<T> {
    const during = () => this.cold.during(shard, work, true)
    return whenMaterialized(this.cold, this.materializer, shard)?.then(during) ?? during()
  }

  /** Returns the metadata of a cold shard that can accept writes without reading its records. */
  #writableMetadata (shard: number): ColdMetadata | undefined {
    const isOpen = this.isSpilled(shard) && this.#partialShardOf(shard) === undefined &&
      !this.cold.needsWhole(shard, true)
    return isOpen ? this.rows.get(shard) : undefined
  }

  #isBlind (shard: number, write: Write): boolean {
    const row = this.#writableMetadata(shard)
    return row !== undefined &&
      (this.#blind?.get(shard) ?? new BlindWrites(row)).takes(write, this.shared.limits)
  }

  override takesAtOnce (shard: number, write: Write): boolean {
    if (this.cold.coldReads.queueOf(shard)?.names(write.key) === true) return false
    if (awaitedParent(this.cold, shard) !== undefined) return false
    return !this.isSpilled(shard) || !this.mustWait(shard) || this.#isBlind(shard, write)
  }

  override standingAbove (shard: number, write: Write): number {
    return this.#isBlind(shard, write) ? 0 : super.standingAbove(shard, write)
  }

  override write (shard: number, write: Write, keepLoser: boolean): void {
    this.assertCapacity()
    if (this.#isBlind(shard, write)) {
      this.context.clock.observe(write.stamp)
      const writes = this.#blind?.get(shard) ?? new BlindWrites(this.rows.get(shard))
      writes.add(write)
      // Trace context is attached to the delta that is made during the write, so log it now.
      if (this.#blind === undefined || write.traceparent !== undefined) this.#log(shard, writes)
      else this.#blind.set(shard, writes)
    } else {
      super.write(shard, write, keepLoser)
      this.#partialShardOf(shard)?.flush()
    }
    this.cold.use(shard)
  }

  override together<T> (writeAll: () => T): T {
    const blind = this.#blind = new Map<number, BlindWrites>()
    try {
      return writeAll()
    } finally {
      this.#blind = undefined
      for (const [shard, writes] of blind) this.#log(shard, writes)
    }
  }

  #log (shard: number, writes: BlindWrites): void {
    const [row, incarnation] = [this.rows.get(shard), this.incarnationOf(shard)]
    this.#blind?.delete(shard)
    for (const delta of writes.deltas(row, incarnation, this.context.limits)) {
      this.ownDelta(shard, delta)
    }
  }

  /**
   * @returns the new runs; null if there is a gap; undefined if the metadata alone is not enough
   */
  #blindRuns (shard: number, update: UpdateOrRuns): Run[] | null | undefined {
    const { limits } = this.shared
    const row = this.#writableMetadata(shard)
    if (row === undefined || Array.isArray(update)) return undefined
    const runs = plainRuns(row.horizon, update, limits)
    if (runs === null) return undefined
    const fresh = freshRuns(row, runs)
    const incarnation = this.incarnationOf(shard)
    return fresh === null || isBlindMerge(row, fresh, { limits, incarnation })
      ? fresh
      : undefined
  }

  override mergesAtOnce (shard: number, update: Uint8Array): boolean {
    return !this.isSpilled(shard) || this.#blindRuns(shard, update) !== undefined
  }

  override merge (shard: number, given: UpdateOrRuns): MergeResult {
    const parts = Array.isArray(given) ? undefined : plainParts(given, this.context.limits)
    if (parts?.dependency.size && !this.hasSeen(shard, parts.dependency)) return GAP
    const update = parts?.update ?? given
    const result = this.#mergeBlind(shard, update) ?? super.merge(shard, update)
    this.#partialShardOf(shard)?.flush()
    return result
  }

  #mergeBlind (shard: number, update: UpdateOrRuns): MergeResult | undefined {
    const fresh = this.#blindRuns(shard, update)
    if (fresh === undefined || Array.isArray(update)) return undefined
    if (fresh === null || fresh.length === 0) return fresh === null ? GAP : { outcome: 'known' }
    const entries = entriesIn(fresh)
    const maxStamp = entries.reduce((most, { writtenAt }) => Math.max(most, writtenAt), 0)
    this.store(shard, update)
    this.merged(shard, maxStamp)
    return { outcome: 'merged', entries: entries.length, maxStamp }
  }

  override mergeSoon (shard: number, delta: Uint8Array): MergeResult | Promise<MergeResult> {
    const { limits } = this.context
    if (this.cold.spills.isStuck) return GAP
    if (this.isSplit(shard)) return super.mergeSoon(shard, delta)
    this.cold.use(shard)
    if (!this.mustWait(shard) && !this.materializer.waits.has(shard)) return this.mergeLive(shard, delta)
    const { dependency, update } = plainParts(delta, limits)
    const mayBeBlind = !this.#hasChanges(shard) && this.hasSeen(shard, dependency)
    const blind = mayBeBlind ? this.#mergeBlind(shard, update) : undefined
    const merged = blind ?? this.#waiting.add(shard, delta, update)
    hurryMaterialization(this.cold, this.materializer, shard)
    return merged
  }

  protected override store (shard: number, update: Uint8Array): void {
    const { account, stored, readers, tasks } = this.cold
    const { persister, limits } = this.context
    if (!this.isSpilled(shard)) {
      account.changed(shard, update.length)
      return super.store(shard, update)
    }
    persister.delta(shard, update)
    this.rows.set(shard, metadataAfter(this.rows.get(shard), decodeUpdate(update, limits), limits))
    this.digests.changed(shard)
    stored.appended(shard, update)
    readers.appended(shard, update)
    tasks.compactIfLonger(shard, 1)
  }

  /** A cold shard that is due gets a background task, and the result is 0. */
  override expire (shard: number, isInCharge?: (shard: number) => boolean): number {
    if (!this.isSpilled(shard)) return super.expire(shard)
    if (this.rows.nextExpiry(shard) === Infinity) return 0
    const { isRunning } = this.cold.context
    const isWanted = (): boolean => isRunning() && isInCharge?.(shard) !== false
    const step = (): boolean => {
      const expired = isWanted() ? super.expire(shard) : 0
      this.#partialShardOf(shard)?.flush()
      return expired > 0
    }
    scheduleExpiry(this.cold, shard, isWanted, step)
    return 0
  }

  override collectCold (shard: number, order: ColdGcRequest): Promise<boolean> {
    return this.#compactColdShard(shard, order)
  }

  override compactColdOperations (
    shard: number,
    options: CompactionOptions,
    isWanted: () => boolean
  ): Promise<boolean> {
    const compact = (): void => {
      const found = this.isInSplit(shard) ? undefined : this.withRecords(shard)
      if (found !== undefined) finish(found.compacting(options))
    }
    return BlockWork.run(this.cold, shard, isWanted, work => compactColdOperations(work, compact))
  }

  #compactColdShard (shard: number, order?: ColdGcRequest): Promise<boolean> {
    const compaction = (work: BlockWork) => compactColdShard(work, this.#compactionParts(shard), order)
    return BlockWork.run(this.cold, shard, order?.isWanted ?? (() => true), compaction)
  }

  /** @returns whether an oversize shard was repaired; undefined if that needs the whole shard */
  async repairCold (shard: number, repairing: RecordRepair): Promise<boolean | undefined> {
    let isRepaired = false
    const parts = this.#compactionParts(shard, () => isRepaired = true)
    const compaction = (work: BlockWork) => compactRepaired(work, parts, repairing)
    return await BlockWork.run(this.cold, shard, () => true, compaction) ? isRepaired : undefined
  }

  #compactionParts (shard: number, onCompacted?: () => void): ColdCompactionParts {
    return {
      begin: onEvent => makeShard(this.shared, shard, this.incarnationOf(shard), { onEvent }),
      onCompacted: () => {
        this.digests.changed(shard)
        onCompacted?.()
      }
    }
  }

  override withCursors<T> (groups: readonly number[], work: () => T | Promise<T>): T | Promise<T> {
    return groups.every(group => this.cursors.isRead(group))
      ? work()
      : this.cold.cursors.read(groups).then(work)
  }

  override get spills (): boolean {
    return this.rows.size > 0 || this.cold.context.budget.excessBytes > 0
  }

  override get pressure (): Promise<void> | undefined {
    return this.cold.spills.pressure
  }

  override assertCapacity (): void {
    this.cold.assertCapacity()
  }

  override get isCompacting (): boolean {
    return super.isCompacting || !this.cold.tasks.isIdle
  }
}
