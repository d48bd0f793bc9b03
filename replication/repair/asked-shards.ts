/**
 * The syncing and stale shards for which a question is on its way. A diff is made for the state
 * vector in the question, so holders that are asked at once would each send all that the shard
 * lacks. That is the rule after a cut, and under load: each holder has its gap repaired beside the
 * fetch.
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
import type { Phase } from '../membership/phase-names.js'
import { isPlaced, type Whereabouts } from '../places/nearness.js'

/**
 * A proven holder or a stray waits for no silent holder: writes may depend on it. Turns cost a
 * reunion about two trips, which is worth it where its bytes may cross zones or hosts.
 */
export function takesTurns (phase: Phase | undefined, self: Whereabouts): boolean {
  return phase === 'syncing' || (phase === 'stale' && isPlaced(self))
}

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
