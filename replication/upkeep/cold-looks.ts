/**
 * Backoff for cold shards. Maintenance loads a cold shard if its metadata indicates possible work.
 * If a consumer group or a replica blocks that work, the metadata indicates it again in every
 * round. So the number of rounds between two loads doubles, until no work is left.
 */

/** About an hour, by default. */
const MAX_ROUNDS = 64

export class ColdShardBackoff {
  /** By shard, the number of consecutive rounds in which its metadata indicated work. */
  readonly #rounds = new Map<number, number>()

  /** Call it once per round. */
  isDue (shard: number, mayHaveWork: boolean): boolean {
    if (!mayHaveWork) {
      this.#rounds.delete(shard)
      return false
    }
    const rounds = (this.#rounds.get(shard) ?? 0) + 1
    this.#rounds.set(shard, rounds)
    return Number.isInteger(Math.log2(rounds)) || rounds % MAX_ROUNDS === 0
  }
}
