/**
 * The work of the next flush: shards whose buffered writes wait for the log, and then some of the
 * folds (folds.ts).
 *
 * A shard becomes cold only with nothing buffered, so shards that are not in memory are passed over
 * here.
 */
import type { Folds, FoldsOptions } from './folds.js'
import { onlyIfResident } from './residency/residency.js'

export interface FlushQueueOptions extends Pick<FoldsOptions, 'table' | 'onPending'> {
  readonly folds: Folds
}

export class FlushQueue {
  readonly #options: FlushQueueOptions
  readonly #pending = new Set<number>()

  constructor (options: FlushQueueOptions) {
    this.#options = options
  }

  /** A shard has buffered something. */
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
   * Logs all that is buffered, those that wait longest first, and then lets the folds go on, also
   * where the time is over: under load there is always more to log.
   * @param isOver asked after each shard: the rest is left to the next call. Default: never
   * @returns whether everything was logged, and no block is due
   */
  flush (isOver: () => boolean = () => false): boolean {
    const { folds, onPending } = this.#options
    const waiting = [...this.#pending]
    let left = waiting.length
    for (const shard of waiting) {
      this.log(shard)
      if (--left > 0 && isOver()) break
    }
    if (!folds.work(isOver) || left > 0) return false
    if (this.#pending.size > 0 || !folds.isIdle) onPending()
    return true
  }

  forget (shard: number): void {
    this.#pending.delete(shard)
    this.#options.folds.forget(shard)
  }
}
