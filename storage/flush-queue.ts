/**
 * The work of the next flush: first the shards whose buffered writes wait for the log, then a part
 * of the pending compactions.
 *
 * A shard becomes cold only with an empty write buffer, so shards that are not in memory are
 * skipped.
 */
import type { CompactionScheduler, CompactionSchedulerOptions } from './folds.js'
import { onlyIfResident } from './residency/residency.js'

export interface FlushQueueOptions extends Pick<CompactionSchedulerOptions, 'table' | 'onPending'> {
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
