/**
 * Shards that travel in blocks to or from another region. A tombstone that either side drops
 * meanwhile may have the transfer begin anew (SPEC R28), also a stable one. On a narrow link that
 * would be so each time, and the shard would never arrive. So its tombstones wait (SPEC R53).
 *
 *   invariants   a shard is spared for intervals.maxSparedMs in a row at most, whatever is asked
 */
import { intervals, regionAnswerMs } from '../../engine/timing.js'
import type { CacheContext } from '../contexts.js'

export class SparedShards {
  readonly #context: Pick<CacheContext, 'ports' | 'timing'>
  /** By shard: the last question for blocks, and the first look that has spared it. */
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

  /** Call it once in each round of the collector. @returns whether the shard is spared in it */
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
