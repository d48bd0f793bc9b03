/**
 * The log of a shard: its state vector, and the live entries of each incarnation in clock order.
 * Superseded entries are removed, so the log is never larger than the data.
 *
 * The log holds references in typed arrays. A positive reference is the id of a packed record, and
 * a walk gets a copy of its entry. A negative one is the negated handle of an entry object.
 *
 * The clocks of an incarnation are contiguous from 0, and every entry in the log is live.
 */
import { Handles } from '../base/collections.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import type { StateVector } from '../base/state-vector.js'
import { nextExpiryIn } from '../fields/registry.js'
import type { Limits } from '../limits.js'
import type { Entry } from '../record/entry.js'
import type { RecordTable } from '../record/record-table.js'
import { weightOfFieldState } from '../record/wide-record.js'
import type { Steps } from '../time-slices.js'
import { encodeUpdate, runsOf, type Run } from './update.js'

/*
 * A chunk of one incarnation's log: pairs of a clock and a reference, in clock order. A reference
 * of 0 is a hole, left by a superseded entry. Clocks are stored as offsets from the start of the
 * chunk.
 *
 * A chunk also indexes expiry. It stores the second in which each entry expires, and the earliest
 * of these.
 */

const MAX_OFFSET = 2 ** 31 - 1
const LAST_SECOND = 2 ** 32 - 1
/** At most 64 bytes, which V8 allocates cheaply on its heap. */
const MIN_SLOTS = 8
/** The heap size of a chunk's own objects. */
const OVERHEAD_BYTES = 270

/** @returns false to end the walk */
type VisitSlot = (reference: number, clock: number) => boolean

/** Converts a time in version units to seconds, counted from 1. */
function secondOf (time: number): number {
  return Math.min(LAST_SECOND, Math.floor(time / (1000 * VERSION_UNITS_PER_MS)) + 1)
}

class Chunk {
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

/*
 * The live entries of one incarnation, in clock order and divided into chunks.
 *
 * A superseded entry is found by its clock and leaves a hole. A chunk with too many holes is
 * packed, and is joined with a neighbour if both have become small. So there are never many holes,
 * at most one chunk is copied at a time, and the total copying is bounded by the number of entries
 * that died.
 *
 * Every chunk has a live entry. Chunks are in clock order and do not overlap.
 */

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

/** A visitor must not add or remove entries. It returns false to end the walk. */
export type VisitEntry = (entry: Entry) => boolean

/** Passed as the record id if the record is not packed. */
export const AS_OBJECT = 0

export class ShardLog {
  readonly #limits: Limits
  readonly #table: Pick<RecordTable, 'headAt'>
  readonly #stateVector = new Map<number, number>()
  /** Keyed by the incarnation as a signed 32-bit number, which V8 does not box. */
  readonly #slots = new Map<number, Slots>()
  readonly #objects = new Handles<Entry>()
  #holes = 0

  constructor (limits: Limits, table: Pick<RecordTable, 'headAt'>) {
    this.#limits = limits
    this.#table = table
  }

  get stateVector (): StateVector {
    return this.#stateVector
  }

  /** The number of superseded entries that were not taken out yet. */
  get holes (): number {
    return this.#holes
  }

  /** The number of live entries that are objects. */
  get objects (): number {
    return this.#objects.size
  }

  /** The memory of its chunks. */
  get bytes (): number {
    let bytes = this.#objects.spareBytes
    for (const slots of this.#slots.values()) bytes += slots.bytes
    return bytes
  }

  /** The next clock of an incarnation. */
  end (incarnation: number): number {
    return this.#stateVector.get(incarnation) ?? 0
  }

  /**
   * Advances the state vector past these runs. The caller then adds their live entries with `push`.
   * @throws if a run does not start at the end of its incarnation (nothing changed)
   */
  append (runs: readonly Run[]): void {
    const ends = runs.length > 1 ? new Map<number, number>() : undefined
    for (const { incarnation, clock, length } of runs) {
      const end = ends?.get(incarnation) ?? this.end(incarnation)
      if (clock !== end) {
        throw new Error(`run at clock ${clock} of incarnation ${incarnation}, which ends at ${end}`)
      }
      ends?.set(incarnation, clock + length)
    }
    for (const run of runs) this.#stateVector.set(run.incarnation, run.clock + run.length)
  }

  /**
   * Adds an entry above all others of its incarnation.
   * @param id the id of its packed record, or AS_OBJECT
   */
  push (entry: Entry, id: number): void {
    this.#slotsFor(entry).push(entry.clock, this.#referenceTo(entry, id), expiryOf(entry))
  }

  /**
   * Puts an entry object back at its dot, which must have no live entry. Only the scrub's repair
   * does this.
   */
  insert (entry: Entry): void {
    const reference = this.#referenceTo(entry, AS_OBJECT)
    this.#holes -= this.#slotsFor(entry).insert(entry.clock, reference, expiryOf(entry))
  }

  /**
   * Updates the reference to a live entry after its record was packed or unpacked.
   * @param id the id of its packed record, or AS_OBJECT
   */
  moved (entry: Entry, id: number): void {
    this.#free(this.#slotsFor(entry).exchange(entry.clock, this.#referenceTo(entry, id)))
  }

  /**
   * Replaces a superseded entry with a hole.
   * @returns how many holes were removed as a result
   */
  supersede (incarnation: number, clock: number): number {
    const slots = this.#slots.get(incarnation | 0) as Slots
    this.#free(slots.exchange(clock, 0))
    const taken = slots.tidy()
    this.#holes += 1 - taken
    return taken
  }

  /** Takes all holes out. @returns how many */
  pack (): number {
    let taken = 0
    for (const slots of this.#slots.values()) taken += slots.pack()
    this.#holes -= taken
    return taken
  }

  /** Visits the entries of an incarnation from `from` on, in order. */
  eachLive (incarnation: number, from: number, visit: VisitEntry): void {
    this.#slots.get(incarnation | 0)
      ?.each(from, (reference, clock) => visit(this.#entryAt(reference, incarnation, clock)))
  }

  /** Like `eachLive`, but skips the entries of packed records. Tombstones are never packed. */
  eachObject (incarnation: number, from: number, visit: VisitEntry): void {
    if (this.#objects.size === 0) return
    this.#slots.get(incarnation | 0)
      ?.each(from, reference => reference > 0 || visit(this.#objects.get(-reference)))
  }

  /** At most `most` entries whose values have expired by `now`, in version units. */
  expired (now: number, most: number): Entry[] {
    const due: Entry[] = []
    for (const slots of this.#slots.values()) {
      const goesOn = slots.eachExpiring(now, (reference, clock) => {
        const entry = this.#entryAt(reference, slots.incarnation, clock)
        const expires = expiryOf(entry)
        return expires === 0 || expires > now || due.push(entry) < most
      })
      if (!goesOn) break
    }
    return due
  }

  /** The entries of an incarnation, from the last one down to `from`. */
  *newestFirst (incarnation: number, from: number): Generator<Entry, void> {
    for (const [reference, clock] of this.#slots.get(incarnation | 0)?.newestFirst(from) ?? []) {
      yield this.#entryAt(reference, incarnation, clock)
    }
  }

  hasLive (incarnation: number): boolean {
    return this.#stateVector.has(incarnation) && this.#slots.get(incarnation | 0)?.isEmpty === false
  }

  countLive (incarnation: number): number {
    return this.#stateVector.has(incarnation) ? this.#slots.get(incarnation | 0)?.live ?? 0 : 0
  }

  /** The entries of an incarnation from `clock` on. */
  live (incarnation: number, clock: number): Entry[] {
    const found: Entry[] = []
    if (clock < this.end(incarnation)) this.eachLive(incarnation, clock, it => found.push(it) > 0)
    return found
  }

  /** Forgets an incarnation that has no live entries. */
  forget (incarnation: number): void {
    if (this.#stateVector.delete(incarnation)) this.#slots.delete(incarnation | 0)
  }

  /** All that is above `since`, in its canonical encoding. */
  encode (since: StateVector): Uint8Array {
    const runs: Run[] = []
    for (const [incarnation, end] of this.stateVector) {
      const start = since.get(incarnation) ?? 0
      if (start >= end) continue
      // No spread here, because a call takes only about 100,000 arguments.
      for (const run of runsOf(incarnation, start, end, this.live(incarnation, start))) {
        runs.push(run)
      }
    }
    return encodeUpdate(runs)
  }

  #slotsFor ({ incarnation }: Entry): Slots {
    let slots = this.#slots.get(incarnation | 0)
    if (slots === undefined) {
      this.#slots.set(incarnation | 0, slots = new Slots(incarnation, this.#limits))
    }
    return slots
  }

  #referenceTo (entry: Entry, id: number): number {
    return id === AS_OBJECT ? -this.#objects.add(entry) : id
  }

  #free (reference: number): void {
    if (reference < 0) this.#objects.delete(-reference)
  }

  #entryAt (reference: number, incarnation: number, clock: number): Entry {
    if (reference < 0) return this.#objects.get(-reference)
    let entry = this.#table.headAt(reference)
    while (entry.clock !== clock || entry.incarnation !== incarnation) entry = entry.next as Entry
    return entry
  }
}

/** 0 unless the entry has values that expire. */
function expiryOf ({ extra, shape }: Entry): number {
  if (extra === null) return 0
  if (shape.set > 0) return extra.expires
  const next = nextExpiryIn(extra.fieldStates)
  return next === Infinity ? 0 : next
}

/* Walking the log in steps. The log may change between two steps. */

/**
 * How many items of a step an entry counts as. A tombstone counts once more for each field, because
 * each leaves a compacted tombstone.
 */
export function weightOfEntry ({ extra, shape }: Entry): number {
  const fieldStates =
    extra?.fieldStates.reduce((sum, fieldState) => sum + weightOfFieldState(fieldState), 0) ?? 0
  return 1 + fieldStates + shape.names.length - shape.set
}

/**
 * Visits the live entries that were logged before the walk began.
 * @param which 'objects' leaves out packed records, which have no tombstones
 */
export function* eachLogged (
  log: ShardLog,
  { maxItemsPerStep }: Limits,
  visit: VisitEntry,
  which: 'all' | 'objects' = 'all'
): Steps {
  const walk = { left: maxItemsPerStep, goesOn: true }
  for (const [incarnation, end] of [...log.stateVector]) {
    for (let next = 0; next < end && walk.goesOn;) {
      log[which === 'all' ? 'eachLive' : 'eachObject'](incarnation, next, entry => {
        if (entry.clock >= end) return false
        next = entry.clock + 1
        walk.left -= weightOfEntry(entry)
        walk.goesOn = visit(entry)
        return walk.goesOn && walk.left > 0
      })
      if (walk.left > 0) break
      walk.left = maxItemsPerStep
      yield
    }
  }
}
