/**
 * A chunk of an incarnation's log: some of its live entries in clock order, and the clock of each.
 *
 *   entries   a  b  -  c       '-' a hole, where an entry was superseded
 *   offsets   0  1  4  9   clocks from the chunk's start on; the clocks between them cost nothing
 *
 * An entry has its clock itself. But a search through the entries would fetch each entry it looks
 * at into the processor's cache, while the offsets lie side by side. An offset takes 2 bytes, or 4
 * once the clocks of the chunk span more than 65,536. While each offset is the number of its slot,
 * the chunk has none: the least typed array takes 200 bytes.
 *
 *   invariants   offsets ascend
 */
import type { Entry } from '../record/entry.js'
import type { Limits } from '../limits.js'

const MAX_OFFSET = 2 ** 32 - 1
const MAX_SHORT_OFFSET = 2 ** 16 - 1

type Offsets = Uint16Array | Uint32Array

export class Chunk {
  holes = 0
  #entries: (Entry | null)[]
  /** At least as long as the entries. */
  #offsets: Offsets | null = null

  /** @param entries at consecutive clocks from `start` on. The list becomes the chunk's */
  constructor (readonly start: number, entries: Entry[]) {
    this.#entries = entries
  }

  get live (): number {
    return this.#entries.length - this.holes
  }

  /** Whether there are enough holes to be worth packing. */
  isLoose ({ minHolesToPack, maxHoleShare }: Limits): boolean {
    return this.holes >= minHolesToPack && this.holes > this.#entries.length * maxHoleShare
  }

  /** Whether there is room for an entry at this clock. */
  takes (clock: number, { maxSlotsPerChunk }: Limits): boolean {
    return this.#entries.length < maxSlotsPerChunk && clock - this.start <= MAX_OFFSET
  }

  push (entry: Entry | null, clock: number): void {
    const { length } = this.#entries
    const offset = clock - this.start
    if (this.#offsets !== null || offset !== length) {
      let offsets = this.#spelledOut()
      const isFull = length === offsets.length
      if (isFull || (offset > MAX_SHORT_OFFSET && offsets instanceof Uint16Array)) {
        const room = isFull ? Math.max(8, length * 2) : offsets.length
        this.#offsets = offsets = resized(offsets, room, offset)
      }
      offsets[length] = offset
    }
    this.#entries.push(entry)
  }

  #spelledOut (): Offsets {
    if (this.#offsets !== null) return this.#offsets
    const { length } = this.#entries
    const offsets = this.#offsets = offsetsFor(length, length - 1)
    for (let slot = 0; slot < length; slot++) offsets[slot] = slot
    return offsets
  }

  #offsetOf (slot: number): number {
    return this.#offsets === null ? slot : this.#offsets[slot] as number
  }

  bury (clock: number): boolean {
    const slot = this.#slotFrom(clock)
    if ((this.#entries[slot] ?? null) === null || this.#offsetOf(slot) !== clock - this.start) {
      return false
    }
    this.#entries[slot] = null
    this.holes++
    return true
  }

  replace (entry: Entry): void {
    this.#entries[this.#slotFrom(entry.clock)] = entry
  }

  each (clock: number, visit: (entry: Entry) => boolean): boolean {
    for (let slot = this.#slotFrom(clock); slot < this.#entries.length; slot++) {
      const entry = this.#entries[slot] as Entry | null
      if (entry !== null && !visit(entry)) return false
    }
    return true
  }

  /** The live entries, from the last one down. */
  *newestFirst (): Generator<Entry, void> {
    for (let slot = this.#entries.length - 1; slot >= 0; slot--) {
      const entry = this.#entries[slot] as Entry | null
      if (entry !== null) yield entry
    }
  }

  /** Takes the holes out, and frees the spare room. @returns how many holes there were */
  pack (): number {
    const { holes } = this
    if (holes > 0) {
      const offsets = this.#spelledOut()
      let kept = 0
      for (let slot = 0; slot < this.#entries.length; slot++) {
        const entry = this.#entries[slot] as Entry | null
        if (entry === null) continue
        this.#entries[kept] = entry
        offsets[kept++] = offsets[slot] as number
      }
      this.#entries.length = kept
      this.holes = 0
    }
    this.trim()
    return holes
  }

  /** Frees the spare room that arrays keep in order to grow. */
  trim (): void {
    this.#entries = this.#entries.slice()
    // A new typed array takes long, and offsets are small.
    if (this.#offsets === null || this.#offsets.length <= this.#entries.length * 2) return
    this.#offsets = resized(this.#offsets, this.#entries.length, this.#lastOffset)
  }

  /** Whether both together fill at most half a chunk. */
  canJoin (right: Chunk, { maxSlotsPerChunk }: Limits): boolean {
    return this.live + right.live <= maxSlotsPerChunk / 2 &&
      right.start + right.#lastOffset - this.start <= MAX_OFFSET
  }

  /** Takes over the live entries of another chunk. @returns how many holes were in both */
  join (right: Chunk): number {
    right.#entries.forEach((entry, slot) => {
      if (entry !== null) this.push(entry, right.start + right.#offsetOf(slot))
    })
    return right.holes + this.pack()
  }

  get #lastOffset (): number {
    return this.#entries.length === 0 ? 0 : this.#offsetOf(this.#entries.length - 1)
  }

  /** The first slot at or above a clock. Without branches: half of them would be mispredicted. */
  #slotFrom (clock: number): number {
    const offset = clock - this.start
    const offsets = this.#offsets
    if (offsets === null) return Math.min(Math.max(0, offset), this.#entries.length)
    // New entries stand at the end, one clock after the other.
    const guess = this.#entries.length - 1 - (this.#lastOffset - offset)
    if (guess >= 0 && guess < this.#entries.length && offsets[guess] === offset) return guess
    let low = 0
    for (let left = this.#entries.length; left > 0; left >>>= 1) {
      const half = left >>> 1
      low += (left - half) * Number((offsets[low + half] as number) < offset)
    }
    return low
  }
}

function offsetsFor (length: number, last: number): Offsets {
  return last > MAX_SHORT_OFFSET ? new Uint32Array(length) : new Uint16Array(length)
}

/** A copy with this much room, for offsets up to `last`. */
function resized (offsets: Offsets, length: number, last: number): Offsets {
  const copy = offsetsFor(length, last)
  copy.set(length < offsets.length ? offsets.subarray(0, length) : offsets)
  return copy
}
