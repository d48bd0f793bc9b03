/**
 * Shards that a program was told to forget, until its next commit (SPEC C16).
 *
 * Two consumers of a group may both be told, and keep one copy. The slower program then forgets
 * what the other one has written and committed. So that commit must count no longer:
 *
 *   told --commit--> the group's cursor is still this start: nothing more to do
 *                --> it is another one: a later start takes its place, and all read from there
 *
 *   invariants   no running consumer is told of that later start, so none answers it with another
 */
import type { Call } from '../../engine/calls/call.js'
import { decodeCursor, encodeCursor, followStart, startOf } from '../../engine/cursor.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { ShardCursor } from '../cursors/cursor-text.js'
import type { Commits } from './commits.js'
import { LazyMap } from '../../engine/lazy-collections.js'

/** By shard, the generation of a start. */
export type Starts = ReadonlyMap<number, number>

export class ToldResets {
  readonly #scope: ConsumerScope
  readonly #commits: Pick<Commits, 'write'>
  readonly #onStarted: (starts: Starts) => void
  readonly #told = new LazyMap<number, number>()
  /** Later starts that were sent: a repeated commit must not take them for those of another. */
  readonly #sent = new LazyMap<number, number>()

  /** @param onStarted hears of later starts, from which this consumer has to read too */
  constructor (
    scope: ConsumerScope,
    commits: Pick<Commits, 'write'>,
    onStarted: (starts: Starts) => void
  ) {
    this.#scope = scope
    this.#commits = commits
    this.#onStarted = onStarted
  }

  /** Notes the resets of a batch. @returns all that its program has forgotten when it commits */
  tell (shards: readonly number[]): Starts {
    for (const shard of shards) {
      this.#told.set(shard, this.#scope.positions.generation(shard))
      this.#sent.delete(shard)
    }
    return new Map(this.#told)
  }

  /** For a program that has done this forgetting, and may commit nothing. */
  settlerOf (told: Starts): () => Promise<unknown> {
    return async () => await this.settle(told, [], this.#scope.context.requests.begin({}))
  }

  /**
   * Call it before the cursors of that batch are committed.
   * @returns the cursors to commit. In a later start they cover no record, since another program
   *   may have forgotten these. They only say that this one has done its forgetting
   * @throws as Commits.write
   */
  async settle (told: Starts, cursors: readonly ShardCursor[], call: Call): Promise<ShardCursor[]> {
    const isOpen = ([shard, generation]: [number, number]): boolean =>
      this.#told.get(shard) === generation
    const open = new Map([...told].filter(isOpen))
    const later = new Map([...this.#sent].filter(([shard]) => open.has(shard)))
    for (let starts = [...new Map([...open, ...later])]; starts.length > 0;) {
      const others = await this.#commits.write(
        starts.map(([shard, generation]) => [shard, encodeCursor(startOf(shard, generation))]),
        call
      )
      starts = others.map(([shard, generation]) => [shard, generation + 1])
      for (const [shard, generation] of starts) {
        later.set(shard, generation)
        if (this.#told.get(shard) === told.get(shard)) this.#sent.set(shard, generation)
      }
    }
    for (const [shard] of [...told].filter(isOpen)) {
      this.#told.delete(shard)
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
