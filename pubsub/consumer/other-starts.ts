/**
 * Shards that other consumers of the group have started over (SPEC C11, C15). The reply to a commit
 * reveals them, and the next read acts on them. Acting at the commit would be undone by a poll that
 * is in flight.
 */
import { LazyMap } from '../../engine/lazy-collections.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { RejectedCommit } from './commits.js'

export class PeerResets {
  readonly #scope: ConsumerScope
  /** Shards that another consumer of the group has started over, with the generation it began. */
  readonly #started = new LazyMap<number, number>()
  /** Shards in which the group may have missed deletes, with the affected generation. */
  readonly #lacking = new LazyMap<number, number>()

  constructor (scope: ConsumerScope) {
    this.#scope = scope
  }

  /** @param others the shards in which a commit had no effect */
  note (others: readonly RejectedCommit[]): void {
    const { positions, report, hasOwnCursors } = this.#scope
    const restarted: number[] = []
    for (const [shard, generation, why] of others) {
      const mayLack = why === 'lacks-deletes'
      // If the program stores its own cursors, its copy matches them, whatever the group has
      // missed.
      if (hasOwnCursors) this.#started.set(shard, generation + Number(mayLack))
      else if (mayLack) this.#lacking.set(shard, generation)
      const known = this.#started.get(shard) ?? positions.generation(shard)
      const isNew = !hasOwnCursors && generation > known
      if (isNew) {
        this.#started.set(shard, generation)
        restarted.push(shard)
      }
      if (hasOwnCursors || mayLack || isNew) positions.markDirty(shard)
    }
    report.reset(restarted, 'group')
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

  /**
   * The shards in which the group is in a later generation than this consumer, with that
   * generation.
   */
  takeStarted (): Array<[shard: number, generation: number]> {
    const { positions } = this.#scope
    const later = [...this.#started].filter(([shard, generation]) =>
      generation > positions.generation(shard)
    )
    this.#started.clear()
    return later
  }
}
