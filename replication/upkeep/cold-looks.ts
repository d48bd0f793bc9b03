/**
 * Upkeep hydrates a cold shard whose row says that there may be work. Where a consumer group or a
 * replica holds that work back, the row says so again in every round. So the rounds between two
 * looks double, until the row says that nothing is left.
 */

/** About an hour, by default. */
const MOST_ROUNDS = 64

export class ColdLooks {
  /** By shard, in how many rounds its row has called for a look. */
  readonly #rounds = new Map<number, number>()

  /** To be asked once in each round. */
  isDue (shard: number, mayHaveWork: boolean): boolean {
    if (!mayHaveWork) {
      this.#rounds.delete(shard)
      return false
    }
    const rounds = (this.#rounds.get(shard) ?? 0) + 1
    this.#rounds.set(shard, rounds)
    return Number.isInteger(Math.log2(rounds)) || rounds % MOST_ROUNDS === 0
  }
}
