/**
 * Plain puts for one holder, with one write concern and time (put-lane.ts). A put is a place in a
 * few lists. Once the batch is sealed, its writes are bytes, and are decoded only where one leaves.
 *
 *   open --full, or its time has come--> sealed --> sent --> answered
 */
import type { Limits } from '../../../engine/limits.js'
import type { Timer } from '../../../engine/ports.js'
import { decodeWrites, encodeWrites } from '../../../engine/write/write-bytes.js'
import { hasNoEventTime, type Write } from '../../../engine/write/write.js'
import type { WriteConcern } from '../../deltas/write-concern.js'
import type { NodeLife } from '../../membership/heartbeat.js'
import type { Parcel } from '../holder-requests.js'
import { sizeOf, type OutgoingWrite, type WriteCaller } from '../outgoing-write.js'

export interface PutTerms {
  readonly holder: NodeLife
  /** How many nodes hold the placement groups of the puts. */
  readonly holders: number
  readonly concern: WriteConcern
  readonly timeoutMs: number
}

/** A put that leaves its batch. */
export interface LeavingPut {
  readonly write: Write
  readonly caller: WriteCaller
  readonly deadlineMs: number
  /** How many calls it stands for. */
  readonly calls: number
}

/** The callers of puts that were coalesced: each is told the outcome of the last put. */
class JoinedCallers implements WriteCaller {
  constructor (readonly all: WriteCaller[]) {}

  settled (): void {
    for (const caller of this.all) caller.settled()
  }

  failed (write: Write, error: Error): void {
    for (const caller of this.all) caller.failed(write, error)
  }
}

/** Puts have no operations, which alone name their writer. */
const NO_WRITER = 0

export class PutBatch {
  /** By key, the place of its last put. */
  readonly places = new Map<string, number>()
  /** By place, the puts that have left since the batch was sent. Its answer is theirs too. */
  readonly leavers = new Map<number, OutgoingWrite>()
  /** Of the puts that have not left. */
  calls = 0
  bytes = 0
  isSent = false
  deadline: Timer | undefined
  readonly #limits: Limits
  /** By place. Undefined where the put has left. */
  readonly #callers: Array<WriteCaller | undefined> = []
  readonly #deadlinesMs: number[] = []
  /** By place, that of the put before it to its key, or -1. */
  readonly #earlier: number[] = []
  #writes: Write[] | undefined = []
  #encoded: Uint8Array | undefined
  /** The places that were sent, where some had left before. */
  #sentPlaces: number[] | undefined
  #hasGaps = false

  constructor (readonly terms: PutTerms, limits: Limits) {
    this.#limits = limits
  }

  /** Of its first put, on the monotonic clock. */
  get deadlineMs (): number {
    return this.#deadlinesMs[0] ?? Infinity
  }

  /** For an open batch. @returns false when it is full */
  add (write: Write, caller: WriteCaller, deadlineMs: number): boolean {
    const { maxWritesPerBatch, maxDeltaBytes } = this.#limits
    const writes = this.#writes as Write[]
    const lastPlace = this.places.get(write.key) ?? -1
    const place = this.#lastMetBy(write, lastPlace)
    const last = place === -1 ? undefined : writes[place]
    if (this.bytes > 0 && this.bytes + sizeOf(write) > maxDeltaBytes) return false
    if (last !== undefined && supersedes(write, last)) {
      const before = this.#callers[place] as WriteCaller
      if (before instanceof JoinedCallers) before.all.push(caller)
      else this.#callers[place] = new JoinedCallers([before, caller])
      this.bytes -= sizeOf(last)
      writes[place] = write
    } else {
      if (writes.length >= maxWritesPerBatch) return false
      this.places.set(write.key, writes.push(write) - 1)
      this.#callers.push(caller)
      this.#deadlinesMs.push(deadlineMs)
      this.#earlier.push(lastPlace)
    }
    this.calls++
    this.bytes += sizeOf(write)
    return true
  }

  /** The place of the last put to the record that has one of these fields; -1 for none nearby. */
  #lastMetBy ({ row: { shape } }: Write, lastPlace: number): number {
    let place = lastPlace
    for (let left = this.#limits.maxCoalescedFeeds; place !== -1 && left > 0; left--) {
      const other = (this.#all[place] as Write).row.shape
      if (other === shape || other.meets(shape)) return place
      place = this.#earlier[place] as number
    }
    return -1
  }

  /** At once when it is full: the objects of its writes die young. */
  seal (): void {
    if (this.#hasGaps || this.#encoded !== undefined) return
    this.#encoded = encodeWrites(this.#all, NO_WRITER)
    this.#writes = undefined
  }

  get #all (): readonly Write[] {
    const bytes = this.#encoded as Uint8Array
    return this.#writes ??= decodeWrites(bytes, NO_WRITER, this.#limits) as Write[]
  }

  /** The batch counts as sent from now on. */
  parcel (): Parcel {
    this.seal()
    this.isSent = true
    if (this.#hasGaps) {
      this.#sentPlaces = [...this.#callers.keys()].filter(place => this.#callers[place])
      this.#encoded = encodeWrites(this.#all.filter((_, place) => this.#callers[place]), NO_WRITER)
    }
    return {
      bytes: this.#encoded as Uint8Array,
      count: (this.#sentPlaces ?? this.#callers).length,
      concern: this.terms.concern,
      restamps: true,
      countsTwice: false,
      isWanted: () => this.calls > 0 || [...this.leavers.values()].some(put => !put.isSettled)
    }
  }

  /** @param index among the writes of its parcel */
  placeOf (index: number): number {
    return this.#sentPlaces?.[index] ?? index
  }

  keyAt (place: number): string {
    return (this.#all[place] as Write).key
  }

  /** The puts of a record leave. Those with a field in common keep the order of their calls. */
  takeOut (key: string, adopt: (put: LeavingPut, from: PutBatch) => OutgoingWrite): void {
    const last = this.places.get(key)
    if (last === undefined) return
    this.places.delete(key)
    this.#hasGaps = true
    const places: number[] = []
    for (let place = last; place !== -1; place = this.#earlier[place] as number) places.push(place)
    for (const place of places.reverse()) {
      const write = this.#all[place] as Write
      const caller = this.#callers[place] as WriteCaller
      const calls = caller instanceof JoinedCallers ? caller.all.length : 1
      const deadlineMs = this.#deadlinesMs[place] as number
      this.#callers[place] = undefined
      this.calls -= calls
      this.bytes -= sizeOf(write)
      const outgoing = adopt({ write, caller, deadlineMs, calls }, this)
      if (this.isSent) this.leavers.set(place, outgoing)
    }
  }

  /** All puts that have not left have reached their write concern. */
  settle (): void {
    for (const caller of this.#callers) caller?.settled()
  }
}

/** Whether a holder that took both would keep nothing of the earlier one. */
function supersedes (later: Write, earlier: Write): boolean {
  return later.row.shape === earlier.row.shape && later.version >= earlier.version &&
    later.stamp > earlier.stamp && hasNoEventTime(later) === hasNoEventTime(earlier) &&
    later.takesForgotten === earlier.takesForgotten
}
