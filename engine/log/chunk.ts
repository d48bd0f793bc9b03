/**
 * A chunk of one incarnation's log: pairs of a clock and a reference, in clock order. A reference
 * of 0 is a hole, left by a superseded entry. Clocks are stored as offsets from the start of the
 * chunk.
 *
 * A chunk also indexes expiry. It stores the second in which each entry expires, and the earliest
 * of these.
 */
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import type { Limits } from '../limits.js'

const MAX_OFFSET = 2 ** 31 - 1
const LAST_SECOND = 2 ** 32 - 1
/** At most 64 bytes, which V8 allocates cheaply on its heap. */
const MIN_SLOTS = 8
/** The heap size of a chunk's own objects. */
const OVERHEAD_BYTES = 270

/** @returns false to end the walk */
export type VisitSlot = (reference: number, clock: number) => boolean

/** Converts a time in version units to seconds, counted from 1. */
function secondOf (time: number): number {
  return Math.min(LAST_SECOND, Math.floor(time / (1000 * VERSION_UNITS_PER_MS)) + 1)
}

export class Chunk {
  holes = 0
  #length = 0
  #pairs: Int32Array
  /** The second of expiry by slot, or 0 for never. */
  #expiries: Uint32Array | undefined
  #firstExpiry = Infinity

  /** @param slots the initial capacity */
  constructor (readonly start: number, slots = MIN_SLOTS) {
    this.#pairs = new Int32Array(slots * 2)
  }

  get live (): number {
    return this.#length - this.holes
  }

  get bytes (): number {
    return OVERHEAD_BYTES + this.#pairs.byteLength + (this.#expiries?.byteLength ?? 0)
  }

  /** Whether there are enough holes to be worth packing. */
  isLoose ({ minHolesToPack, maxHoleShare }: Limits): boolean {
    return this.holes >= minHolesToPack && this.holes > this.#length * maxHoleShare
  }

  /** Whether there is room for an entry at this clock. */
  takes (clock: number, { maxSlotsPerChunk }: Limits): boolean {
    return this.#length < maxSlotsPerChunk && clock - this.start <= MAX_OFFSET
  }

  /** @param expires a time in version units, or 0 for never */
  push (clock: number, reference: number, expires: number): void {
    this.#push(clock, reference, expires === 0 ? 0 : secondOf(expires))
  }

  #push (clock: number, reference: number, second: number): void {
    if (this.#length * 2 === this.#pairs.length) this.#resize(this.#length * 2)
    const slot = this.#length++
    this.#pairs[slot * 2] = clock - this.start
    this.#pairs[slot * 2 + 1] = reference
    if (second > 0) this.#firstExpiry = Math.min(this.#firstExpiry, second)
    if (second > 0) this.#expiries ??= new Uint32Array(this.#pairs.length / 2)
    if (this.#expiries !== undefined) this.#expiries[slot] = second
  }

  #resize (wanted: number): void {
    const [slots, pairs, expiries] = [Math.max(MIN_SLOTS, wanted), this.#pairs, this.#expiries]
    this.#pairs = new Int32Array(slots * 2)
    this.#pairs.set(pairs.length > slots * 2 ? pairs.subarray(0, slots * 2) : pairs)
    if (expiries === undefined) return
    this.#expiries = new Uint32Array(slots)
    this.#expiries.set(expiries.subarray(0, slots))
  }

  /**
   * Changes the reference of a live entry. A reference of 0 leaves a hole.
   * @returns the old reference, or 0 if no live entry has this clock
   */
  exchange (clock: number, reference: number): number {
    const slot = this.#slotFrom(clock)
    if (slot === this.#length || this.#clockAt(slot) !== clock) return 0
    const old = this.#referenceAt(slot)
    if (old === 0) return 0
    this.#pairs[slot * 2 + 1] = reference
    if (reference === 0) this.holes++
    return old
  }

  /**
   * Visits the live entries from `clock` on.
   * @returns false if the visitor ended the walk
   */
  each (clock: number, visit: VisitSlot): boolean {
    for (let slot = this.#slotFrom(clock); slot < this.#length; slot++) {
      const reference = this.#referenceAt(slot)
      if (reference !== 0 && !visit(reference, this.#clockAt(slot))) return false
    }
    return true
  }

  /** Like `each`, for the entries that expire in the second of `now` or earlier. */
  eachExpiring (now: number, visit: VisitSlot): boolean {
    const [expiries, due] = [this.#expiries, secondOf(now)]
    if (expiries === undefined || this.#firstExpiry > due) return true
    let first = Infinity
    for (let slot = 0; slot < this.#length; slot++) {
      const [reference, second] = [this.#referenceAt(slot), expiries[slot] as number]
      if (reference === 0 || second === 0) continue
      if (second <= due && !visit(reference, this.#clockAt(slot))) return false
      first = Math.min(first, second)
    }
    this.#firstExpiry = first
    return true
  }

  *newestFirst (): Generator<[reference: number, clock: number], void> {
    for (let slot = this.#length - 1; slot >= 0; slot--) {
      if (this.#referenceAt(slot) !== 0) yield [this.#referenceAt(slot), this.#clockAt(slot)]
    }
  }

  /**
   * Removes the holes, and shrinks the arrays if they are mostly unused.
   * @returns the number of holes removed
   */
  pack (): number {
    const [{ holes }, pairs, expiries] = [this, this.#pairs, this.#expiries]
    let kept = 0
    for (let slot = 0; slot < this.#length; slot++) {
      if (pairs[slot * 2 + 1] === 0) continue
      pairs[kept * 2] = pairs[slot * 2] as number
      pairs[kept * 2 + 1] = pairs[slot * 2 + 1] as number
      if (expiries !== undefined) expiries[kept] = expiries[slot] as number
      kept++
    }
    this.#length = kept
    this.holes = 0
    if (pairs.length > (kept * 2 + MIN_SLOTS) * 2) this.#resize(kept + (kept >>> 3))
    return holes
  }

  /** Whether both together fill at most half a chunk. */
  canJoin (right: Chunk, { maxSlotsPerChunk }: Limits): boolean {
    return this.live + right.live <= maxSlotsPerChunk / 2 &&
      right.#clockAt(right.#length - 1) - this.start <= MAX_OFFSET
  }

  /** Takes over the live entries of another chunk. @returns how many holes were in both */
  join (right: Chunk): number {
    const holes = this.pack() + right.holes
    this.#resize(this.live + right.live)
    this.#pushFrom(right, 0)
    return holes
  }

  /** Moves the live entries from a clock on into a new chunk that starts there. */
  splitAt (clock: number): Chunk {
    const [right, from] = [new Chunk(clock), this.#slotFrom(clock)]
    right.#pushFrom(this, from)
    this.holes -= this.#length - from - right.live
    this.#length = from
    return right
  }

  #pushFrom (other: Chunk, from: number): void {
    for (let slot = from; slot < other.#length; slot++) {
      const reference = other.#referenceAt(slot)
      if (reference !== 0) this.#push(other.#clockAt(slot), reference, other.#expiries?.[slot] ?? 0)
    }
  }

  #clockAt (slot: number): number {
    return this.start + (this.#pairs[slot * 2] as number)
  }

  #referenceAt (slot: number): number {
    return this.#pairs[slot * 2 + 1] as number
  }

  /**
   * The first slot at or above a clock. Entries usually die evenly, so the search starts from an
   * interpolated guess. A binary search would miss the CPU cache at most of its steps.
   */
  #slotFrom (clock: number): number {
    const [pairs, offset, last] = [this.#pairs, clock - this.start, this.#length - 1]
    if (offset <= 0 || last < 0) return 0
    const lastOffset = pairs[last * 2] as number
    if (offset > lastOffset) return last + 1
    let slot = offset / lastOffset * last | 0
    while ((pairs[slot * 2] as number) < offset) slot++
    while (slot > 0 && (pairs[slot * 2 - 2] as number) >= offset) slot--
    return slot
  }
}
