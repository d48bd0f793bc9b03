/**
 * Schedules the steps of cold reads on the event loop (SPEC B6). Dozens of reads run at once, and
 * they share one slot in the priority queue. Otherwise each step of a commit, a status or a repair
 * would wait behind all of them.
 *
 * A shard that a peer or a fetch waits for gets a slot of its own, because a recovery is a long
 * sequence of such reads.
 */
import { Semaphore } from '../../engine/calls/semaphore.js'
import type { TimeSlicer } from '../../engine/turns.js'

export class ColdReadScheduler {
  readonly #turns: TimeSlicer
  readonly #sharedSlot = new Semaphore(1)
  /** By shard, the number of prioritized operations. */
  readonly #prioritized = new Map<number, number>()

  constructor (turns: TimeSlicer) {
    this.#turns = turns
  }

  /** @returns a function that runs one step of a read of the shard, like Turns.runWithPriority */
  of (shard: number): TimeSlicer['runWithPriority'] {
    return step =>
      this.#prioritized.has(shard)
        ? this.#turns.runWithPriority(step)
        : this.#sharedSlot.run(() => this.#turns.runWithPriority(step))
  }

  /** Gives every read of the shard its own slot during `work`, which may wait for any of them. */
  async withPriority<T> (shard: number, work: () => Promise<T>): Promise<T> {
    this.#prioritized.set(shard, (this.#prioritized.get(shard) ?? 0) + 1)
    try {
      return await work()
    } finally {
      const left = (this.#prioritized.get(shard) ?? 0) - 1
      if (left > 0) this.#prioritized.set(shard, left)
      else this.#prioritized.delete(shard)
    }
  }
}
