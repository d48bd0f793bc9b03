/**
 * Lets an event with the time `new Date()` win over the write that this process made just before it
 * (SPEC T6).
 *
 * A Date has whole milliseconds, whereas a write without an event time has a version in
 * microseconds. That version may also come from cluster time if the local clock is slow, or follow
 * an entry with a future timestamp. In each case the write looks newer than an event that the
 * program created after it. Such an event is therefore raised to just above the write. The raise is
 * remembered, so that later events of the key stay in order with the raised one.
 *
 * Invariants:
 * - An event is raised only if, by the local clock, it happened between now and a write without an
 *   event time that this process made to its key.
 * - While a raise is remembered, a later event time never gets a lower version.
 */
import { fingerprintOf } from '../../engine/base/hash.js'
import { VERSION_UNITS_PER_MS, type HybridClock } from '../../engine/base/hlc.js'
import { detachedText } from '../../engine/base/own-text.js'
import type { Limits } from '../../engine/limits.js'

/** A write without event time. */
interface RecentWrite {
  /** The start of the millisecond of its call, by the local clock, as a version. */
  readonly called: number
  version: number
}

/** The versions of a write before and after it was restamped. */
export interface Restamp {
  readonly from: number
  readonly to: number
}

/** The writes of one period. Few programs also write events, so the index is built on demand. */
class Generation {
  readonly #keys: number[] = []
  /** `called` and `version`, alternating. */
  readonly #times: number[] = []
  #places: Map<number, number> | undefined
  #indexed = 0

  get writes (): number {
    return this.#keys.length
  }

  add (key: string, called: number, version: number): void {
    this.#keys.push(fingerprintOf(key))
    this.#times.push(called, version)
  }

  lastOf (key: string): RecentWrite | undefined {
    const place = this.#index().get(fingerprintOf(key))
    if (place === undefined) return undefined
    return {
      called: this.#times[place * 2] as number,
      version: this.#times[place * 2 + 1] as number
    }
  }

  #index (): Map<number, number> {
    const places = this.#places ??= new Map<number, number>()
    while (this.#indexed < this.writes) {
      places.set(this.#keys[this.#indexed] as number, this.#indexed++)
    }
    return places
  }
}

export class RecentWrites {
  readonly #clock: HybridClock
  readonly #limits: Limits
  /** The latest writes, in two generations, so that old ones can be dropped without a scan. */
  #young = new Generation()
  #old = new Generation()
  /** The version that was given when the old generation ended. */
  #oldUntil = 0
  /** The writes above which events were raised, by key. The key raised longest ago is first. */
  readonly #raises = new Map<string, RecentWrite[]>()

  constructor (clock: HybridClock, limits: Limits) {
    this.#clock = clock
    this.#limits = limits
  }

  /** @param version the version just given to a write without an event time */
  note (key: string, version: number): void {
    const wall = this.#clock.lastWall
    const { minRecentWrites, maxRecentWrites } = this.#limits
    if (this.#young.writes >= (wall > this.#oldUntil ? minRecentWrites : maxRecentWrites)) {
      this.#old = this.#young
      this.#young = new Generation()
      this.#oldUntil = version
    }
    this.#young.add(key, Math.floor(wall / VERSION_UNITS_PER_MS) * VERSION_UNITS_PER_MS, version)
  }

  /**
   * @param event the event time as a version; the clock was read after the program chose it
   * @returns the version of the event
   */
  versionOf (key: string, event: number): number {
    if (this.#young.writes === 0) return event
    const write = this.#young.lastOf(key) ?? this.#old.lastOf(key)
    const mayFollow = write !== undefined && event % VERSION_UNITS_PER_MS === 0 &&
      write.called <= event && event < write.version && event <= this.#clock.lastWall
    if (mayFollow) this.#raiseAbove(key, write)
    return this.raised(key, event)
  }

  /**
   * Call it for an event that had won over a write that has since been restamped. Unless the event
   * is in the future, it stays above that write, as if it had been called after the restamp.
   */
  afterRestamp (key: string, { from, to }: Restamp, event: number): void {
    const known = this.#raises.get(key)?.find(write => write.version === from)
    if (known !== undefined) known.version = to
    else if (event <= this.#clock.lastWall) {
      this.#raiseAbove(key, { called: Math.min(from + 1, event), version: to })
    }
  }

  /** The version of an event after applying the remembered raises. */
  raised (key: string, event: number): number {
    let raised = event
    for (const { called, version } of this.#raises.get(key) ?? NO_WRITES) {
      if (event < called) continue
      // One microsecond for each millisecond keeps the order among raised events.
      raised = Math.max(raised, version + 1 + Math.floor((event - called) / VERSION_UNITS_PER_MS))
    }
    return raised
  }

  #raiseAbove (key: string, write: RecentWrite): void {
    const { maxRaisedKeys, maxRaisesPerKey } = this.#limits
    const writes = this.#raises.get(key) ?? []
    if (writes.at(-1)?.version === write.version) return
    if (writes.at(-1)?.called === write.called) writes.pop()
    if (writes.push(write) > maxRaisesPerKey) writes.shift()
    this.#raises.delete(key)
    this.#raises.set(detachedText(key), writes)
    if (this.#raises.size <= maxRaisedKeys) return
    const [oldest] = this.#raises.keys()
    this.#raises.delete(oldest as string)
  }
}

const NO_WRITES: readonly RecentWrite[] = []
