/**
 * The live entries of one incarnation, in clock order and divided into chunks.
 *
 * A superseded entry is found by its clock and leaves a hole. A chunk with too many holes is
 * packed, and is joined with a neighbour if both have become small. So there are never many holes,
 * at most one chunk is copied at a time, and the total copying is bounded by the number of entries
 * that died.
 *
 * Every chunk has a live entry. Chunks are in clock order and do not overlap.
 */
import type { Limits } from '../limits.js'
import { Chunk, type VisitSlot } from './chunk.js'

export class Slots {
  readonly #limits: Limits
  #chunks: Chunk[] = []

  constructor (readonly incarnation: number, limits: Limits) {
    this.#limits = limits
  }

  /** The number of superseded entries that still have their slot. */
  get holes (): number {
    return this.#chunks.reduce((sum, { holes }) => sum + holes, 0)
  }

  get live (): number {
    return this.#chunks.reduce((sum, { live }) => sum + live, 0)
  }

  get bytes (): number {
    return this.#chunks.reduce((sum, { bytes }) => sum + bytes, 0)
  }

  get isEmpty (): boolean {
    return this.#chunks.length === 0
  }

  /**
   * Appends an entry above all others.
   * @param expires a time in version units, or 0 for never
   */
  push (clock: number, reference: number, expires: number): void {
    let last = this.#chunks[this.#chunks.length - 1]
    // A push would allocate 17 elements.
    if (last === undefined) this.#chunks = [last = new Chunk(clock)]
    else if (!last.takes(clock, this.#limits)) {
      this.#chunks.push(last = new Chunk(clock, this.#limits.maxSlotsPerChunk))
    }
    last.push(clock, reference, expires)
  }

  /**
   * Like `push`, at any clock that has no live entry.
   * @returns how many holes were removed as a result
   */
  insert (clock: number, reference: number, expires: number): number {
    const at = this.#chunkAt(clock)
    const [old, single] = [this.#chunks[at], new Chunk(clock)]
    const holes = old?.pack() ?? 0
    single.push(clock, reference, expires)
    const made = old === undefined ? [single] : [old, single, old.splitAt(clock + 1)]
    this.#chunks.splice(Math.max(0, at), Number(at >= 0), ...made.filter(({ live }) => live > 0))
    return holes
  }

  /**
   * Changes the reference of a live entry, and returns the old one. Call `tidy` after leaving a
   * hole.
   * @throws if no live entry has the clock
   */
  exchange (clock: number, reference: number): number {
    const old = this.#chunks[this.#exchangedAt = this.#chunkAt(clock)]?.exchange(clock, reference)
    if (old === undefined || old === 0) throw new Error(`no live entry stands at clock ${clock}`)
    return old
  }

  #exchangedAt = 0

  /** Packs the chunk of the last exchange if it is due. @returns how many holes were taken out */
  tidy (): number {
    const chunk = this.#chunks[this.#exchangedAt] as Chunk
    return chunk.live === 0 || chunk.isLoose(this.#limits) ? this.#pack(this.#exchangedAt) : 0
  }

  /** Takes all holes out. @returns how many */
  pack (): number {
    let taken = 0
    for (let at = this.#chunks.length - 1; at >= 0; at--) taken += this.#pack(at)
    return taken
  }

  /** Visits the live entries from `clock` on, in order. */
  each (clock: number, visit: VisitSlot): void {
    for (let i = Math.max(0, this.#chunkAt(clock)); i < this.#chunks.length; i++) {
      if (!(this.#chunks[i] as Chunk).each(clock, visit)) return
    }
  }

  /** Visits the entries that expire in the second of `now` or earlier. */
  eachExpiring (now: number, visit: VisitSlot): boolean {
    return this.#chunks.every(chunk => chunk.eachExpiring(now, visit))
  }

  /** The live entries, from the last one down to `clock`. */
  *newestFirst (clock: number): Generator<[reference: number, clock: number], void> {
    for (let i = this.#chunks.length - 1; i >= 0; i--) {
      for (const slot of (this.#chunks[i] as Chunk).newestFirst()) {
        if (slot[1] < clock) return
        yield slot
      }
    }
  }

  /** The last chunk that begins at or below a clock; -1 if none does. */
  #chunkAt (clock: number): number {
    let high = this.#chunks.length
    // New entries are in the last chunk, so try that first.
    let low = high > 0 && (this.#chunks[high - 1] as Chunk).start <= clock ? high : 0
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((this.#chunks[middle] as Chunk).start <= clock) low = middle + 1
      else high = middle
    }
    return low - 1
  }

  /**
   * Packs a chunk, and joins it with its neighbours if they are small.
   * @returns how many holes were removed
   */
  #pack (at: number): number {
    const chunk = this.#chunks[at] as Chunk
    if (chunk.live > 0) return chunk.pack() + this.#tryToJoin(at) + this.#tryToJoin(at - 1)
    this.#chunks.splice(at, 1)
    return chunk.holes
  }

  #tryToJoin (at: number): number {
    const left = this.#chunks[at]
    const right = this.#chunks[at + 1]
    if (left === undefined || right === undefined || !left.canJoin(right, this.#limits)) return 0
    this.#chunks.splice(at + 1, 1)
    return left.join(right)
  }
}
