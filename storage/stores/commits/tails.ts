/**
 * The tail of each shard in a SQLite store: how far its deltas are numbered, and in which rows the
 * live ones lie.
 *
 *   by shard   last piece --> the one before --> ... --> none
 *   a piece    row, length, the piece before it
 *
 * A commit adds a piece to each of hundreds of shards. With an object and its arrays for each
 * shard, waiting for memory took as long as SQLite did. So all pieces lie in one array of numbers.
 *
 *   invariants   a piece is in the tail of one shard, or among the free ones
 */
const ROW = 0
const LENGTH = 1
const BEFORE = 2
const NONE = -1

export class StoredTails {
  /** These three by shard. */
  readonly #folded: number[] = []
  readonly #last: number[] = []
  readonly #lastPiece: number[] = []
  readonly #pieces: number[] = []
  #lastFree = NONE

  /** The number of the last delta or snapshot of a shard; 0 where there was none. */
  lastOf (shard: number): number {
    return this.#last[shard] ?? 0
  }

  /** The number of the snapshot of a shard, or of its drop; 0 for none. */
  foldedOf (shard: number): number {
    return this.#folded[shard] ?? 0
  }

  /** The numbers that deltas of these shards would get, one after the other. Nothing changes. */
  numbersFor (deltas: ReadonlyArray<{ readonly shard: number }>): number[] {
    const numbers = deltas.map(({ shard }) => this.#last[shard] = this.lastOf(shard) + 1)
    for (const { shard } of deltas) this.#last[shard] = this.lastOf(shard) - 1
    return numbers
  }

  /** A delta lies in a row. @returns whether it is live */
  add (shard: number, seq: number, row: number, length: number): boolean {
    if (seq > this.lastOf(shard)) this.#last[shard] = seq
    else if (seq <= this.foldedOf(shard)) return false
    const pieces = this.#pieces
    const piece = this.#lastFree === NONE ? pieces.length : this.#lastFree
    this.#lastFree = pieces[piece + BEFORE] ?? NONE
    pieces[piece + ROW] = row
    pieces[piece + LENGTH] = length
    pieces[piece + BEFORE] = this.#lastPiece[shard] ?? NONE
    this.#lastPiece[shard] = piece
    return true
  }

  /** The shard has a snapshot, or a drop, of this number. Its pieces have to be removed as well. */
  folded (shard: number, upTo: number): void {
    this.#folded[shard] = upTo
    this.#last[shard] = upTo
  }

  /** @param isGone is asked of each piece of the shard, once */
  remove (shard: number, isGone: (row: number, length: number) => boolean): void {
    const pieces = this.#pieces
    let after = NONE
    for (let piece = this.#lastPiece[shard] ?? NONE; piece !== NONE;) {
      const before = pieces[piece + BEFORE] as number
      if (isGone(pieces[piece + ROW] as number, pieces[piece + LENGTH] as number)) {
        if (after === NONE) this.#lastPiece[shard] = before
        else pieces[after + BEFORE] = before
        pieces[piece + BEFORE] = this.#lastFree
        this.#lastFree = piece
      } else after = piece
      piece = before
    }
  }
}
