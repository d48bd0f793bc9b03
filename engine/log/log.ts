/**
 * The log of a shard: its state vector, and the live entries of each incarnation in clock order.
 * Superseded entries leave it, so it is never larger than the data.
 *
 * The log holds references in typed arrays (slots.ts). A reference above 0 is the id of a packed
 * record, and a walk gets a copy of the entry. One below 0 is the negated handle of an object.
 *
 *   invariants   the clocks of an incarnation are contiguous from 0; an entry of the log is live
 */
import { Handles } from '../base/handles.js'
import type { StateVector } from '../base/state-vector.js'
import { nextExpiryIn } from '../fields/claims.js'
import type { Limits } from '../limits.js'
import type { Entry } from '../record/entry.js'
import type { RecordTable } from '../table/record-table.js'
import { runsOf, type Run } from './run.js'
import { Slots } from './slots.js'
import { encodeUpdate } from './update.js'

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
  bury (incarnation: number, clock: number): number {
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
