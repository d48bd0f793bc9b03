/**
 * The live entries of one incarnation's log, in clock order and in chunks (chunk.ts).
 *
 * A superseded entry is found by its clock and leaves a hole. A chunk that has too many holes is
 * packed, and is joined with a neighbour if both have become small. So there are never many holes,
 * no more than a chunk is copied at once, and the number of copies is bounded by the number of
 * entries that died.
 *
 *   invariants   no chunk is without a live entry; chunks are in clock order and do not overlap
 */
import { Chunk } from './chunk.js'
import type { Entry } from '../record/entry.js'
import type { Limits } from '../limits.js'

export class Slots {
  readonly #limits: Limits
  #chunks: Chunk[] = []

  constructor (limits: Limits) {
    this.#limits = limits
  }

  /** The number of superseded entries that still have their slot. */
  get holes (): number {
    return this.#chunks.reduce((sum, { holes }) => sum + holes, 0)
  }
  get live (): number {
    return this.#chunks.reduce((sum, { live }) => sum + live, 0)
  }
  get isEmpty (): boolean {
    return this.#chunks.length === 0
  }

  /**
   * Appends entries at consecutive clocks from `clock` on. The entries need not have their clocks
   * yet.
   */
  append (entries: readonly Entry[], clock: number): void {
    let last = this.#chunks.at(-1)
    let i = 0
    for (; i < entries.length && last?.takes(clock + i, this.#limits) === true; i++) {
      last.push(entries[i] as Entry, clock + i)
    }
    for (const { maxSlotsPerChunk } = this.#limits; i < entries.length; i += maxSlotsPerChunk) {
      last?.trim()
      last = new Chunk(clock + i, entries.slice(i, i + maxSlotsPerChunk))
      if (this.isEmpty) this.#chunks = [last] // a push would make room for 17
      else this.#chunks.push(last)
    }
  }

  /** Leaves a hole where a superseded entry stood. @returns how many holes were taken out for it */
  bury (clock: number): number {
    const at = this.#chunkAt(clock)
    const chunk = this.#chunks[at]
    if (chunk === undefined || !chunk.bury(clock)) {
      throw new Error(`no live entry stands at clock ${clock}`)
    }
    return chunk.live === 0 || chunk.isLoose(this.#limits) ? this.#tidy(at) : 0
  }

  /** Puts an entry in the place of the live one that has its clock. */
  replace (entry: Entry): void {
    this.#chunks[this.#chunkAt(entry.clock)]?.replace(entry)
  }

  /**
   * Puts an entry at a clock whose entry was superseded, in a chunk that is made anew.
   * @returns how many holes were taken out for it
   */
  insert (entry: Entry): number {
    const at = this.#chunkAt(entry.clock)
    const entries = [entry]
    const old = this.#chunks[at]
    old?.each(0, each => entries.push(each) > 0)
    const made: Chunk[] = []
    for (const each of entries.sort((a, b) => a.clock - b.clock)) {
      const last = made.at(-1)
      if (last?.takes(each.clock, this.#limits) === true) last.push(each, each.clock)
      else made.push(new Chunk(each.clock, [each]))
    }
    this.#chunks.splice(Math.max(0, at), old === undefined ? 0 : 1, ...made)
    return old?.holes ?? 0
  }

  /** Takes all holes out. @returns how many */
  pack (): number {
    let taken = 0
    for (let at = this.#chunks.length - 1; at >= 0; at--) taken += this.#tidy(at)
    return taken
  }

  /** Calls `visit` for each live entry from `clock` on, in order, until it returns false. */
  each (clock: number, visit: (entry: Entry) => boolean): void {
    for (let i = Math.max(0, this.#chunkAt(clock)); i < this.#chunks.length; i++) {
      if (!(this.#chunks[i] as Chunk).each(clock, visit)) return
    }
  }

  /** The live entries, from the last one down to `clock`. */
  *newestFirst (clock: number): Generator<Entry, void> {
    for (let i = this.#chunks.length - 1; i >= 0; i--) {
      for (const entry of (this.#chunks[i] as Chunk).newestFirst()) {
        if (entry.clock < clock) return
        yield entry
      }
    }
  }

  /** The last chunk that begins at or below a clock; -1 if none does. */
  #chunkAt (clock: number): number {
    let high = this.#chunks.length
    // New entries stand in the last one.
    let low = high > 0 && (this.#chunks[high - 1] as Chunk).start <= clock ? high : 0
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((this.#chunks[middle] as Chunk).start <= clock) low = middle + 1
      else high = middle
    }
    return low - 1
  }

  /**
   * Packs a chunk, and joins it with its neighbours where they are small.
   * @returns how many holes were taken out
   */
  #tidy (at: number): number {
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
