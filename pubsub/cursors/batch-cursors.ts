/**
 * The cursors that a batch exposes. Most programs never read them, so the strings are built lazily.
 */
import { cursorsAt, type Positions, type ShardPosition } from '../consumer-state/positions.js'
import { textOfCursors, type CursorHome } from './cursor-text.js'

export class BatchCursors {
  readonly #home: CursorHome
  readonly #all: () => ReadonlyArray<string | null>
  readonly #moved: readonly ShardPosition[]
  #whole: string | undefined
  #byShard: ReadonlyMap<number, string> | undefined

  /** Create one for each batch, synchronously with the batch. */
  constructor (positions: Positions, home: CursorHome) {
    this.#home = home
    this.#all = positions.history.now()
    this.#moved = positions.at(positions.history.takeMoved())
  }

  get whole (): string {
    return this.#whole ??= this.#textOf(
      this.#all().flatMap((at, shard) => at === null ? [] : [[shard, at] as const])
    )
  }

  get byShard (): ReadonlyMap<number, string> {
    return this.#byShard ??= new Map(this.#moved.map(moved => [moved[0], this.#textOf([moved])]))
  }

  #textOf (positions: readonly ShardPosition[]): string {
    return textOfCursors(this.#home, cursorsAt(positions))
  }
}
