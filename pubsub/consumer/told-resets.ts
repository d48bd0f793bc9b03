/**
 * Resets that were delivered to the program, until its next commit (SPEC C16).
 *
 * Two consumers of a group may get the same reset while they write to one copy. The slower program
 * then drops records that the other has already written and committed, so that commit must be
 * invalidated:
 *
 *   delivered --commit--> the group's cursor is still this start: nothing more to do
 *                     --> it has moved: commit a later start, and all consumers read from there
 *
 * No running consumer gets that later start as a reset, so none responds with yet another one.
 */
import type { Call } from '../../engine/calls/call.js'
import { decodeCursor, encodeCursor, followStart, startOf } from '../../engine/cursor.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { ShardCursor } from '../cursors/cursor-text.js'
import type { Commits } from './commits.js'
import { LazyMap } from '../../engine/lazy-collections.js'

/** By shard, the generation of a start. */
export type Starts = ReadonlyMap<number, number>

export class DeliveredResets {
  readonly #scope: ConsumerScope
  readonly #commits: Pick<Commits, 'write'>
  readonly #onStarted: (starts: Starts) => void
  readonly #delivered = new LazyMap<number, number>()
  /**
   * Later starts that this consumer has sent. A repeated commit must not mistake them for another
   * consumer's.
   */
  readonly #sent = new LazyMap<number, number>()

  /** @param onStarted called with the later starts, from which this consumer has to read too */
  constructor (
    scope: ConsumerScope,
    commits: Pick<Commits, 'write'>,
    onStarted: (starts: Starts) => void
  ) {
    this.#scope = scope
    this.#commits = commits
    this.#onStarted = onStarted
  }

  /**
   * Records the resets of a batch.
   * @returns all resets that the program will have applied when it commits that batch
   */
  tell (shards: readonly number[]): Starts {
    for (const shard of shards) {
      this.#delivered.set(shard, this.#scope.positions.generation(shard))
      this.#sent.delete(shard)
    }
    return new Map(this.#delivered)
  }

  /**
   * Returns a function that settles these resets, for a program that has applied them and may never
   * commit.
   */
  settlerOf (delivered: Starts): () => Promise<unknown> {
    return async () => await this.settle(delivered, [], this.#scope.context.requests.begin({}))
  }

  /**
   * Call it before the cursors of the batch are committed.
   * @returns the cursors to commit. After a later start they cover no record, because another
   *   program may have dropped those records. They only say that this program has applied its reset
   * @throws the errors of Commits.write
   */
  async settle (delivered: Starts, cursors: readonly ShardCursor[], call: Call): Promise<ShardCursor[]> {
    const isOpen = ([shard, generation]: [number, number]): boolean =>
      this.#delivered.get(shard) === generation
    const open = new Map([...delivered].filter(isOpen))
    const later = new Map([...this.#sent].filter(([shard]) => open.has(shard)))
    for (let starts = [...new Map([...open, ...later])]; starts.length > 0;) {
      const others = await this.#commits.write(
        starts.map(([shard, generation]) => [shard, encodeCursor(startOf(shard, generation))]),
        call
      )
      starts = others.map(([shard, generation]) => [shard, generation + 1])
      for (const [shard, generation] of starts) {
        later.set(shard, generation)
        if (this.#delivered.get(shard) === delivered.get(shard)) this.#sent.set(shard, generation)
      }
    }
    for (const [shard] of [...delivered].filter(isOpen)) {
      this.#delivered.delete(shard)
      this.#sent.delete(shard)
    }
    if (later.size > 0) this.#onStarted(later)
    return cursors.map(([shard, bytes]) => {
      const generation = later.get(shard)
      if (generation === undefined) return [shard, bytes]
      const cursor = decodeCursor(bytes, shard, this.#scope.context.limits)
      return [shard, encodeCursor(followStart(cursor, generation))]
    })
  }
}
