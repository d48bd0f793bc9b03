/**
 * Snapshots of a consumer's cursors at each batch, for a program that asks for them later (SPEC
 * C22). With 30,000 shards, copying the cursors would cost more than a small batch does. So the
 * moves since the batch are logged, and undone on demand.
 *
 * A batch that the program keeps forever retains at most one copy of the cursors.
 */
import { ShardBits } from './shard-bits.js'

/** The cursors are copied once the undo log has one entry per this many shards. */
const SHARDS_PER_MOVE = 32

/** The undo log that all batches between two copies share. */
interface Span<T> {
  /** The consumer's live array while the span is open, and the copy afterwards. */
  cursors: readonly T[]
  readonly before: Array<readonly [shard: number, cursor: T]>
}

export class PositionHistory<T> {
  readonly #cursors: readonly T[]
  readonly #moved = new ShardBits()
  #span: Span<T> | undefined

  /** @param cursors the cursors by shard. The caller keeps changing this array */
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

  /** Takes a snapshot of all cursors, which the returned function materializes. */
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
