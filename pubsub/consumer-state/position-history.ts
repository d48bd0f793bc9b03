/**
 * The cursors of a consumer as they were at a batch, for a program that asks later (SPEC C22). A
 * copy for each batch would cost more than a small batch, where there are 30,000 shards. So the
 * moves since the batch are noted, and undone on demand.
 *
 *   invariants   a batch that is kept for ever keeps one copy of the cursors, and no more
 */
import { ShardBits } from './shard-bits.js'

/** A copy is made after one move for so many shards. */
const SHARDS_PER_MOVE = 32

/** The batches between two copies. */
interface Span<T> {
  /** Those of the consumer while the span lasts; then the copy. */
  cursors: readonly T[]
  readonly before: Array<readonly [shard: number, cursor: T]>
}

export class PositionHistory<T> {
  readonly #cursors: readonly T[]
  readonly #moved = new ShardBits()
  #span: Span<T> | undefined

  /** @param cursors by shard; their owner goes on changing them */
  constructor (cursors: readonly T[]) {
    this.#cursors = cursors
  }

  /** Call it before a cursor changes. */
  moving (shard: number): void {
    this.#moved.add(shard)
    const [span, cursors] = [this.#span, this.#cursors]
    if (span === undefined) return
    if (span.before.push([shard, cursors[shard] as T]) * SHARDS_PER_MOVE < cursors.length) return
    span.cursors = cursors.slice()
    this.#span = undefined
  }

  /** The shards that have moved since the last call. */
  takeMoved (): number[] {
    return this.#moved.takeAll()
  }

  /** All cursors as they are now, for later. */
  now (): () => T[] {
    const span = this.#span ??= { cursors: this.#cursors, before: [] }
    const { length } = span.before
    return () => {
      const cursors = span.cursors.slice()
      for (const [shard, cursor] of span.before.slice(length).reverse()) cursors[shard] = cursor
      return cursors
    }
  }
}
