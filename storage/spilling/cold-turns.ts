/**
 * When the pieces of cold reads have their turns (SPEC B6). Dozens of reads are under way at once.
 * They share one place among the work that goes ahead. Else each piece of a commit, a status or a
 * repair would wait behind all of them.
 *
 * A shard that a peer or a fetch waits for has a place of its own: a recovery is many such reads
 * in a row.
 */
import { Semaphore } from '../../engine/calls/semaphore.js'
import type { Turns } from '../../engine/turns.js'

export class ColdTurns {
  readonly #turns: Turns
  readonly #line = new Semaphore(1)
  /** By shard, the works that are in a hurry. */
  readonly #hurried = new Map<number, number>()

  constructor (turns: Turns) {
    this.#turns = turns
  }

  /** @returns does a piece of a read of the shard, as Turns.runAhead */
  of (shard: number): Turns['runAhead'] {
    return piece =>
      this.#hurried.has(shard)
        ? this.#turns.runAhead(piece)
        : this.#line.run(() => this.#turns.runAhead(piece))
  }

  /** All reads of the shard have their own places during the work: it may wait for any of them. */
  async hurrying<T> (shard: number, work: () => Promise<T>): Promise<T> {
    this.#hurried.set(shard, (this.#hurried.get(shard) ?? 0) + 1)
    try {
      return await work()
    } finally {
      const left = (this.#hurried.get(shard) ?? 0) - 1
      if (left > 0) this.#hurried.set(shard, left)
      else this.#hurried.delete(shard)
    }
  }
}
