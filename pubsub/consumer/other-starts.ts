/**
 * The starts of other consumers of the group, from the answer to a commit until the next reading
 * acts on them (SPEC C11, C15). At the commit itself, a poll on its way would undo that.
 */
import { LazyMap } from '../../engine/lazy-collections.js'
import { intervals } from '../../engine/timing.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { Standing } from './commits.js'

export class OtherStarts {
  readonly #scope: ConsumerScope
  /** Shards that another consumer has started over and not committed yet, and since when. */
  readonly #awaitedSinceMs = new LazyMap<number, number>()
  /** Shards that another consumer of the group has started over, with the generation it began. */
  readonly #started = new LazyMap<number, number>()
  /** Shards of which the group may lack deletes, with the generation that does. */
  readonly #lacking = new LazyMap<number, number>()

  constructor (scope: ConsumerScope) {
    this.#scope = scope
  }

  /**
   * @param others those of the committed shards where the commit did not count
   * @returns the shards that have to be committed again, to see whether the other one has begun
   */
  note (committed: readonly number[], others: readonly Standing[]): ReadonlySet<number> {
    const { positions, report, hasOwnCursors } = this.#scope
    for (const [shard, generation, , mayLack = false] of others) {
      // The copy of such a program is as its own cursors say, whatever the group lacks.
      if (hasOwnCursors) this.#started.set(shard, generation + Number(mayLack))
      else if (mayLack) this.#lacking.set(shard, generation)
      if (hasOwnCursors || mayLack) positions.markDirty(shard)
    }
    if (hasOwnCursors) return new Set()
    const begun = new Set(others.filter(other => this.#isBegun(other)))
    const waiting = new Set(others.filter(other => !begun.has(other)).map(([shard]) => shard))
    for (const shard of committed) if (!waiting.has(shard)) this.#awaitedSinceMs.delete(shard)
    const news = [...begun].filter(([shard, generation]) =>
      generation > (this.#started.get(shard) ?? positions.generation(shard))
    )
    for (const [shard, generation] of news) {
      this.#started.set(shard, generation)
      positions.markDirty(shard)
    }
    report.reset(news.map(([shard]) => shard), 'group')
    return waiting
  }

  /**
   * Whether the consumer that started a shard over has committed something since, or has had enough
   * time for it: it may have ended.
   */
  #isBegun ([shard, , isBegun = true]: Standing): boolean {
    const nowMs = this.#scope.context.ports.clock.monotonicMs()
    const sinceMs = this.#awaitedSinceMs.get(shard) ?? nowMs
    this.#awaitedSinceMs.set(shard, sinceMs)
    return isBegun || nowMs - sinceMs >= intervals.forgettingPatienceMs
  }

  has (shard: number): boolean {
    return [this.#awaitedSinceMs, this.#started, this.#lacking].some(it =>
      it.get(shard) !== undefined
    )
  }

  forget (shard: number): void {
    for (const byShard of [this.#awaitedSinceMs, this.#started, this.#lacking]) {
      byShard.delete(shard)
    }
  }

  /** The shards that this consumer has to start over. */
  takeLacking (): number[] {
    const { positions } = this.#scope
    const shards = [...this.#lacking.keys()].filter(shard =>
      this.#lacking.get(shard) === positions.generation(shard)
    )
    this.#lacking.clear()
    return shards
  }

  /** The shards in which the group is in a later generation than this consumer, with that one. */
  takeStarted (): Array<[shard: number, generation: number]> {
    const { positions } = this.#scope
    const later = [...this.#started].filter(([shard, generation]) =>
      generation > positions.generation(shard)
    )
    this.#started.clear()
    return later
  }
}
