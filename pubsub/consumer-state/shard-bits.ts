/** A bit set of shards, for sets that may hold all of them. A Set takes 20 bytes per shard. */
export class ShardBits {
  readonly #words: number[] = []
  #size = 0

  get size (): number {
    return this.#size
  }

  has (shard: number): boolean {
    return ((this.#words[shard >>> 5] ?? 0) & 1 << shard % 32) !== 0
  }

  add (shard: number): void {
    if (!this.has(shard)) this.#flip(shard, 1)
  }

  delete (shard: number): void {
    if (this.has(shard)) this.#flip(shard, -1)
  }

  /** Empties the set, and returns its shards in ascending order. */
  takeAll (): number[] {
    const shards: number[] = []
    this.#words.forEach((word, i) => {
      for (let left = word; left !== 0; left &= left - 1) {
        shards.push(i * 32 + 31 - Math.clz32(left & -left))
      }
    })
    this.#words.length = this.#size = 0
    return shards
  }

  #flip (shard: number, change: number): void {
    this.#words[shard >>> 5] = (this.#words[shard >>> 5] ?? 0) ^ 1 << shard % 32
    this.#size += change
  }
}
