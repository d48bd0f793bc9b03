/**
 * The shards of one fetch whose diffs did not fit into an answer. Each travels in blocks, at a trip
 * or more. The first answers are small (peers/answer-size.ts), so shards of a usual size are among
 * them. These are asked for together again once answers have grown.
 */

/** With less, a size that wavers would have the same shards asked for again and again. */
const LEAST_GROWTH = 2

export class LargeDiffs {
  /** By shard, the size of the answer that it did not fit into, or its least bytes if greater. */
  readonly #shards = new Map<number, number>()

  get size (): number {
    return this.#shards.size
  }

  get all (): number[] {
    return [...this.#shards.keys()]
  }

  add (shard: number, bytes: number): void {
    this.#shards.set(shard, bytes)
  }

  /** Takes out those that may fit into an answer of this size. */
  takeFitting (answerBytes: number): number[] {
    const fitting = [...this.#shards].filter(([, bytes]) => bytes * LEAST_GROWTH <= answerBytes)
    for (const [shard] of fitting) this.#shards.delete(shard)
    return fitting.map(([shard]) => shard)
  }

  /** Takes out the first one. There has to be one. */
  takeFirst (): number {
    const [shard] = this.#shards.keys()
    this.#shards.delete(shard as number)
    return shard as number
  }
}
