/**
 * Shards whose tombstones are pinned, because they are being transferred in blocks to or from
 * another region (SPEC R53). If either side purges a tombstone meanwhile, even a stable one, the
 * transfer may restart (SPEC R28). On a narrow link that would happen every time, and the shard
 * would never arrive.
 *
 * A shard stays pinned for at most intervals.maxSparedMs at a stretch, whatever is requested.
 */
import { intervals, regionAnswerMs } from '../../engine/timing.js'
import type { CacheContext } from '../contexts.js'

export class TombstonePins {
  readonly #context: Pick<CacheContext, 'ports' | 'timing'>
  /**
   * By shard, the time of the last request for blocks, and of the first check that found it pinned.
   */
  readonly #served = new Map<number, { askedMs: number, sinceMs?: number }>()

  constructor (context: Pick<CacheContext, 'ports' | 'timing'>) {
    this.#context = context
  }

  askedFor (shard: number): void {
    const askedMs = this.#context.ports.clock.monotonicMs()
    this.#served.set(shard, { ...this.#served.get(shard), askedMs })
  }

  followSplit (): void {
    this.#served.clear()
  }

  /** Call it once per round of the collector. @returns whether the shard is pinned in this round */
  look (shard: number): boolean {
    const { ports, timing } = this.#context
    const [served, nowMs] = [this.#served.get(shard), ports.clock.monotonicMs()]
    if (served === undefined) return false
    served.sinceMs ??= nowMs
    const isSpared = nowMs - served.askedMs <= regionAnswerMs(timing) &&
      nowMs - served.sinceMs < intervals.maxSparedMs
    if (!isSpared) this.#served.delete(shard)
    return isSpared
  }
}
