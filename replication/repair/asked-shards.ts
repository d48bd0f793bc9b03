/**
 * Locks on the syncing and stale shards that have a request in flight. A diff is computed from the
 * state vector in the request, so replicas that are asked concurrently would each send all that the
 * shard lacks. That is common after a partition and under load, when gaps are repaired from each
 * replica while the fetch runs.
 *
 *   free --requested from one replica--> taken --reply merged, or timeout--> free
 *
 * The next replica is asked with the updated state vector, and sends only the remainder.
 *
 * An unanswered request holds a shard for at most timing.requestTimeoutMs. A silent replica delays
 * the others by that much once, and a slow one with each of its replies.
 */
import { settledWithin } from '../../engine/base/settled-within.js'
import type { CacheContext } from '../contexts.js'
import type { Phase } from '../membership/phase-names.js'
import { hasLocality, type Locality } from '../places/nearness.js'

/**
 * Whether fetches lock the shard. An in-sync or stray replica never waits for a silent peer,
 * because writes may depend on it. Locking costs a resync about two round trips, which pays off if
 * its bytes may cross zones or hosts.
 */
export function locksShards (phase: Phase | undefined, self: Locality): boolean {
  return phase === 'syncing' || (phase === 'stale' && hasLocality(self))
}

export class ShardFetchLocks {
  readonly #context: Pick<CacheContext, 'ports' | 'timing'>
  readonly #taken = new Map<number, Promise<void>>()

  constructor (context: Pick<CacheContext, 'ports' | 'timing'>) {
    this.#context = context
  }

  isTaken (shard: number): boolean {
    return this.#taken.has(shard)
  }

  /**
   * Resolves when one of these shards is released. Another request may have taken it again by then.
   */
  async freed (shards: readonly number[]): Promise<void> {
    await Promise.race(new Set(shards.map(shard => this.#taken.get(shard) ?? Promise.resolve())))
  }

  /**
   * @param shards must be free
   * @param work the request for them, and the merge of its reply
   * @param isAnswered whether the reply has arrived. The lock then outlasts the timeout: the delay
   *   is this node's own, and a second reply would add to it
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
