/**
 * Carries out what follows from a change to a shard: the flush, the store, the digests, the node's
 * clock and the listener.
 *
 *   write -> FlushQueue -> delta --+--> Persister (write-behind) -> Store
 *   merged update -----------------+    onDelta (local writes only): to be published
 *
 * A merged update is stored as it arrived, and a local write as the delta that its flush produced.
 * A shard whose delta log has outgrown its snapshot is compacted.
 *
 * Invariant: each delta of a cold shard goes through `store`, which keeps its metadata and its
 * readers up to date.
 */
import { VERSION_UNITS_PER_MS } from '../engine/base/hlc.js'
import { metadataAfter } from '../engine/cold/shard-metadata.js'
import { decodeUpdate } from '../engine/log/update.js'
import type { CompactionScheduler, CompactionSchedulerOptions } from './compaction.js'
import type { GroupDigests } from './group-digests.js'
import type { LongMerges } from './long-merges.js'
import { onlyIfResident } from './residency.js'
import type { ShardSetContext, ShardSetListener } from './shard-set-context.js'
import type { ColdShards } from './spilling/cold-shards.js'

export interface ChangeRecorderParts {
  readonly context: ShardSetContext
  readonly listener: ShardSetListener
  readonly digests: GroupDigests
  readonly compactions: CompactionScheduler
  readonly queue: FlushQueue
  readonly longMerges: LongMerges
  readonly cold: ColdShards | undefined
}

export class ChangeRecorder {
  readonly #parts: ChangeRecorderParts
  /**
   * Shards whose buffered writes were already reported with onChange, so their next delta is not.
   */
  readonly #reportedEarly = new Set<number>()
  #reportedWriteTime = 0

  constructor (parts: ChangeRecorderParts) {
    this.#parts = parts
  }

  /** Reports a write at once, so that a poll does not wait for the flush. */
  written (shard: number, isBuffered: boolean): void {
    this.notify(shard)
    if (isBuffered) this.#reportedEarly.add(shard)
  }

  /** Stores and publishes a delta of local writes. */
  ownDelta (shard: number, delta: Uint8Array): void {
    const { longMerges, digests, listener } = this.#parts
    if (longMerges.keeps(shard, delta)) return
    this.store(shard, delta)
    if (this.#reportedEarly.delete(shard)) digests.changed(shard)
    else this.changed(shard)
    listener.onDelta(shard, delta)
  }

  /** Appends an update to the delta log of its shard. */
  store (shard: number, update: Uint8Array): void {
    const { cold, compactions, digests, context: { persister, limits } } = this.#parts
    if (cold === undefined || !cold.context.table.isSpilled(shard)) {
      cold?.account.changed(shard, update.length)
      persister.delta(shard, update)
      return compactions.grown(shard, update.length)
    }
    const { coldMetadata } = cold.context.table
    persister.delta(shard, update)
    coldMetadata.set(
      shard,
      metadataAfter(coldMetadata.get(shard), decodeUpdate(update, limits), limits)
    )
    digests.changed(shard)
    cold.stored.appended(shard, update)
    cold.readers.appended(shard, update)
    cold.tasks.compactIfLonger(shard, 1)
  }

  /** Reports a merge, and schedules a flush for any writes that it has caused. */
  merged (shard: number, maxStamp: number): void {
    this.observeWriteTime(shard, maxStamp)
    this.changed(shard)
    this.#parts.queue.flushSoon(shard)
  }

  /**
   * Passes the greatest write time of merged entries to the node's clock. A write time too far in
   * the future is reported once per limits.maxFutureMs of drift, not with every merge.
   */
  observeWriteTime (shard: number, stamp: number): void {
    const { clock, limits, onEvent } = this.#parts.context
    if (clock.observe(stamp)) return
    if (stamp < this.#reportedWriteTime + limits.maxFutureMs * VERSION_UNITS_PER_MS) return
    this.#reportedWriteTime = stamp
    onEvent({ type: 'clock-ahead', shard, stamp })
  }

  /** Reports that the log of a shard has changed, and with it its digest. */
  changed (shard: number): void {
    this.#parts.digests.changed(shard)
    this.notify(shard)
  }

  /** Reports that a shard has something new for a poll. */
  notify (shard: number): void {
    this.#parts.cold?.account.changed(shard)
    this.#parts.listener.onChange(shard)
  }
}

/*
 * The work of the next flush: first the shards whose buffered writes wait for the log, then a part
 * of the pending compactions.
 *
 * A shard becomes cold only with an empty write buffer, so shards that are not in memory are
 * skipped.
 */

interface FlushQueueOptions extends Pick<CompactionSchedulerOptions, 'table' | 'onPending'> {
  readonly compactions: CompactionScheduler
}

export class FlushQueue {
  readonly #options: FlushQueueOptions
  readonly #pending = new Set<number>()

  constructor (options: FlushQueueOptions) {
    this.#options = options
  }

  /** Notes that a shard has buffered writes. */
  flushSoon (shard: number): void {
    if (this.#pending.size === 0) this.#options.onPending()
    this.#pending.add(shard)
  }

  /** Logs the buffered writes of one shard. */
  log (shard: number): void {
    if (!this.#pending.has(shard)) return
    onlyIfResident(this.#options.table.at(shard))?.flush()
    this.#pending.delete(shard)
  }

  /** Whether the shard has buffered something that no flush has logged yet. */
  waits (shard: number): boolean {
    return this.#pending.has(shard)
  }

  /**
   * Logs the buffered writes, oldest first, and then continues the compactions. These get a share
   * even if the time is up, because under load there is always more to log.
   * @param isOver checked after each shard. If it is true, the rest is left to the next call.
   *   Default: never true
   * @returns whether everything was logged, and no block is due
   */
  flush (isOver: () => boolean = () => false): boolean {
    const { compactions, onPending } = this.#options
    const waiting = [...this.#pending]
    let left = waiting.length
    for (const shard of waiting) {
      this.log(shard)
      if (--left > 0 && isOver()) break
    }
    if (!compactions.work(isOver) || left > 0) return false
    if (this.#pending.size > 0 || !compactions.isIdle) onPending()
    return true
  }

  forget (shard: number): void {
    this.#pending.delete(shard)
    this.#options.compactions.forget(shard)
  }
}
