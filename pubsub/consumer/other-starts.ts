/**
 * The starts of other consumers of the group, from the answer to a commit until the next reading
 * acts on them (SPEC C11, C15). At the commit itself, a poll on its way would undo that.
 */
import { LazyMap } from '../../engine/lazy-collections.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { Standing } from './commits.js'

export class OtherStarts {
  readonly #scope: ConsumerScope
  /** Shards that another consumer of the group has started over, with the generation it began. */
  readonly #started = new LazyMap<number, number>()
  /** Shards of which the group may lack deletes, with the generation that does. */
  readonly #lacking = new LazyMap<number, number>()

  constructor (scope: ConsumerScope) {
    this.#scope = scope
  }

  /** @param others the shards where a commit did not count */
  note (others: readonly Standing[]): void {
    const { positions, report, hasOwnCursors } = this.#scope
    const news: number[] = []
    for (const [shard, generation, why] of others) {
      const mayLack = why === 'lacks-deletes'
      // The copy of such a program is as its own cursors say, whatever the group lacks.
      if (hasOwnCursors) this.#started.set(shard, generation + Number(mayLack))
      else if (mayLack) this.#lacking.set(shard, generation)
      const known = this.#started.get(shard) ?? positions.generation(shard)
      const isNew = !hasOwnCursors && generation > known
      if (isNew) {
        this.#started.set(shard, generation)
        news.push(shard)
      }
      if (hasOwnCursors || mayLack || isNew) positions.markDirty(shard)
    }
    report.reset(news, 'group')
  }

  has (shard: number): boolean {
    return [this.#started, this.#lacking].some(it => it.get(shard) !== undefined)
  }

  forget (shard: number): void {
    for (const byShard of [this.#started, this.#lacking]) {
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
