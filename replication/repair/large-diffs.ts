/**
 * The shards of one fetch whose diffs did not fit into a reply. Each is sent in blocks, which costs
 * at least one round trip. The first replies are small (peers/answer-size.ts), so shards of
 * ordinary size end up here too. Those are requested together again once replies have grown.
 */

/**
 * With a smaller factor, a fluctuating reply size would request the same shards again and again.
 */
const MIN_GROWTH = 2

export class LargeDiffs {
  /**
   * By shard, the size of the reply that it did not fit into, or its minimum size if that is
   * greater.
   */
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

  /** Removes and returns the shards that may fit into a reply of this size. */
  takeFitting (answerBytes: number): number[] {
    const fitting = [...this.#shards].filter(([, bytes]) => bytes * MIN_GROWTH <= answerBytes)
    for (const [shard] of fitting) this.#shards.delete(shard)
    return fitting.map(([shard]) => shard)
  }

  /** Removes and returns the first shard. There must be one. */
  takeFirst (): number {
    const [shard] = this.#shards.keys()
    this.#shards.delete(shard as number)
    return shard as number
  }
}
