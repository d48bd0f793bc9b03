/**
 * The tail of each shard in a SQLite store: how far its deltas are numbered, and in which rows the
 * live ones lie.
 *
 *   by shard   last piece --> the one before --> ... --> none
 *   a piece    row, length, the piece before it
 *
 * A commit adds a piece to each of hundreds of shards. With an object and its arrays for each
 * shard, waiting for memory took as long as SQLite did. So all pieces lie side by side, 16 bytes
 * each. They lie in slabs, because one array that grows is copied whole: 73 ms for two million.
 *
 *   invariants   a piece is in the tail of one shard, or among the free ones; there is room for
 *                the most pieces that were ever live at once, and it is not given back
 */
/** No piece. A new slab says so of each shard, and pieces are numbered from 1. */
const NONE = 0
/** Where the numbers of a shard lie. */
const FOLDED = 0
const LAST = 1
const LAST_PIECE = 2
const PER_SHARD = 3
const SLAB_BITS = 12
const IN_SLAB = 2 ** SLAB_BITS - 1

const placeOf = (shard: number): number => (shard & IN_SLAB) * PER_SHARD

class PieceSlab {
  readonly rows = new Float64Array(IN_SLAB + 1)
  readonly lengths = new Uint32Array(IN_SLAB + 1)
  readonly befores = new Int32Array(IN_SLAB + 1)
}

export class StoredTails {
  /** The numbers of each shard, side by side, in slabs. */
  readonly #byShard: Float64Array[] = []
  readonly #slabs: PieceSlab[] = []
  #made = 0
  #lastFree = NONE

  /** The number of the last delta or snapshot of a shard; 0 where there was none. */
  lastOf (shard: number): number {
    return this.#get(shard, LAST)
  }

  /** The number of the snapshot of a shard, or of its drop; 0 for none. */
  foldedOf (shard: number): number {
    return this.#get(shard, FOLDED)
  }

  /** The numbers that deltas of these shards would get, one after the other. Nothing changes. */
  numbersFor (deltas: ReadonlyArray<{ readonly shard: number }>): number[] {
    // To count up and down again costs less than a map for each commit.
    const numbers = deltas.map(({ shard }) => this.#count(shard, 1))
    for (const { shard } of deltas) this.#count(shard, -1)
    return numbers
  }

  #count (shard: number, by: number): number {
    const numbers = this.#numbersOf(shard)
    const at = placeOf(shard) + LAST
    return numbers[at] = (numbers[at] as number) + by
  }

  /** A delta lies in a row. @returns whether it is live */
  add (shard: number, seq: number, row: number, length: number): boolean {
    const numbers = this.#numbersOf(shard)
    const place = placeOf(shard)
    if (seq > (numbers[place + LAST] as number)) numbers[place + LAST] = seq
    else if (seq <= (numbers[place + FOLDED] as number)) return false
    const piece = this.#lastFree === NONE ? ++this.#made : this.#lastFree
    const { rows, lengths, befores } = this.#slabOf(piece)
    const at = piece & IN_SLAB
    if (piece === this.#lastFree) this.#lastFree = befores[at] as number
    rows[at] = row
    lengths[at] = length
    befores[at] = numbers[place + LAST_PIECE] as number
    numbers[place + LAST_PIECE] = piece
    return true
  }

  /** The shard has a snapshot, or a drop, of this number. Its pieces have to be removed as well. */
  folded (shard: number, upTo: number): void {
    this.#set(shard, FOLDED, upTo)
    this.#set(shard, LAST, upTo)
  }

  /** The row of each piece of the shard. */
  rowsOf (shard: number): number[] {
    const rows: number[] = []
    this.remove(shard, row => rows.push(row) === 0)
    return rows
  }

  /** @param isGone is asked of each piece of the shard, once */
  remove (shard: number, isGone: (row: number, length: number) => boolean): void {
    let after = NONE
    for (let piece = this.#get(shard, LAST_PIECE); piece !== NONE;) {
      const { rows, lengths, befores } = this.#slabOf(piece)
      const at = piece & IN_SLAB
      const before = befores[at] as number
      if (isGone(rows[at] as number, lengths[at] as number)) {
        if (after === NONE) this.#set(shard, LAST_PIECE, before)
        else this.#slabOf(after).befores[after & IN_SLAB] = before
        befores[at] = this.#lastFree
        this.#lastFree = piece
      } else after = piece
      piece = before
    }
  }

  #get (shard: number, which: number): number {
    return this.#byShard[shard >>> SLAB_BITS]?.[placeOf(shard) + which] ?? 0
  }

  #set (shard: number, which: number, value: number): void {
    this.#numbersOf(shard)[placeOf(shard) + which] = value
  }

  /** The slab that has those of the shard, from placeOf(shard) on. */
  #numbersOf (shard: number): Float64Array {
    return this.#byShard[shard >>> SLAB_BITS] ??= new Float64Array((IN_SLAB + 1) * PER_SHARD)
  }

  #slabOf (piece: number): PieceSlab {
    return this.#slabs[piece >> SLAB_BITS] ??= new PieceSlab()
  }
}
