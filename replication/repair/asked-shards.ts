/**
 * The syncing shards for which a question is on its way. A diff is made for the state vector in the
 * question, so holders that are asked at once would each send all that the shard lacks. That is the
 * rule under load: each holder has writes that wait, and has its gap repaired beside the fetch.
 *
 *   free --asked of one holder--> taken --its answer is merged, or none came in time--> free
 *
 * The next holder is asked with the state vector that the first one has left, and sends the rest.
 *
 *   invariants   an open question keeps a shard for timing.requestTimeoutMs at most. A silent
 *                holder costs the others that once, and a slow one with each of its answers
 */
import { settledWithin } from '../../engine/base/settled-within.js'
import type { CacheContext } from '../contexts.js'

export class AskedShards {
  readonly #context: Pick<CacheContext, 'ports' | 'timing'>
  readonly #taken = new Map<number, Promise<void>>()

  constructor (context: Pick<CacheContext, 'ports' | 'timing'>) {
    this.#context = context
  }

  isTaken (shard: number): boolean {
    return this.#taken.has(shard)
  }

  /** Resolves when one of these shards was let go of. Another question may have taken it since. */
  async freed (shards: readonly number[]): Promise<void> {
    await Promise.race(new Set(shards.map(shard => this.#taken.get(shard) ?? Promise.resolve())))
  }

  /**
   * @param shards free ones
   * @param work the question for them, and the merge of its answer
   * @param isAnswered from then on the time is this node's own: a second answer would add to it
   */
  take (shards: readonly number[], work: Promise<unknown>, isAnswered: () => boolean): void {
    if (shards.length === 0) return
    const { ports, timing } = this.#context
    const free = (): void => {
      for (const shard of shards) this.#taken.delete(shard)
    }
    const freed = settledWithin(work, ports.timers, timing.requestTimeoutMs)
      .then(isOver => !isOver && isAnswered() ? work.then(free, free) : free())
    for (const shard of shards) this.#taken.set(shard, freed)
  }
}
