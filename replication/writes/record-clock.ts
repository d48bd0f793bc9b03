/**
 * Gives versions and stamps to the writes that this process makes to one cache (SPEC T2).
 *
 * A write without event time must get a version above what its record holds, and that may be an
 * event from the future. Later writes to that record must stay above it too. If the clock of the
 * process moved there, writes to all other records would get future versions as well, and would win
 * over newer events. So only the key runs ahead, until the clock catches up.
 *
 *   invariants   for each key, a version or stamp exceeds all that were given or observed before,
 *                unless these date from a time when the clock was far ahead, and alone
 */
import type { HybridClock } from '../../engine/base/hlc.js'
import { detachedText } from '../../engine/base/own-text.js'
import type { Limits } from '../../engine/limits.js'
import type { Write } from '../../engine/write/write.js'
import { RecentWrites, type Restamp } from './recent-writes.js'

export class RecordClock {
  readonly clock: HybridClock
  readonly #maxKeys: number
  readonly #recent: RecentWrites
  /** The last version of each key that is ahead of the clock. */
  readonly #ahead = new Map<string, number>()
  /** An upper bound for the versions of those keys. */
  #newest = 0
  /** The last version of all other keys, once too many were ahead to track them separately. */
  #ofAll = 0

  constructor (clock: HybridClock, limits: Limits) {
    this.clock = clock
    this.#maxKeys = limits.maxKeysAhead
    this.#recent = new RecentWrites(clock, limits)
  }

  /** Like HybridClock.next, for one key. */
  next (key: string): number {
    return this.#issue(key, this.clock.next())
  }

  /** Like HybridClock.further, for one key. */
  further (key: string): number {
    return this.#issue(key, this.clock.further())
  }

  /** Like HybridClock.stamp, for one key. */
  stamp (key: string): number {
    return this.#after(key, this.clock.stamp())
  }

  /**
   * Returns the write time of an event. It uses up two: an old replacement is applied in two parts,
   * and an expiry writes right after this event, before another event of the same time
   * (engine/write/ending-writes.ts).
   * @param version the version of the event. The result differs from it, because a write time equal
   *   to the version means "no event time"
   */
  eventStamp (key: string, version?: number): number {
    this.stamp(key)
    const stamp = this.stamp(key)
    return stamp === version ? this.stamp(key) : stamp
  }

  /** Orders an event of "now" after an operation of this version, which would survive a tie. */
  noteOperation (key: string, version: number): void {
    this.#recent.note(key, version + 1)
  }

  /** See RecentWrites.versionOf. Call it after taking the write time of the event. */
  ofEvent (key: string, event: number): number {
    return this.#recent.versionOf(key, event)
  }

  /**
   * @param restamps the restamps of earlier writes to the key, oldest first. Those that the event
   *   had won over are removed, because they are remembered from now on
   * @returns the version that keeps the event above those writes
   */
  afterRestamps ({ key, version, firstVersion = version }: Write, restamps: Restamp[]): number {
    let followed: number | undefined
    for (let [next] = restamps; next !== undefined; [next] = restamps) {
      // A write that was restamped twice is listed twice.
      if (version <= next.from && followed !== next.from) break
      this.#recent.afterRestamp(key, next, firstVersion)
      followed = restamps.shift()?.to
    }
    return Math.max(version, this.#recent.raised(key, firstVersion))
  }

  #issue (key: string, ofClock: number): number {
    const version = this.#after(key, ofClock)
    this.#recent.note(key, version)
    return version
  }

  /**
   * @param version a version that the clock has just issued
   * @returns that version, or a later one if the key is ahead of the clock
   */
  #after (key: string, version: number): number {
    if (version > this.#newest) {
      if (this.#newest > 0) this.#forget()
      return version
    }
    const own = this.#ahead.get(key)
    const last = Math.max(own ?? 0, this.#ofAll)
    if (last < version || this.clock.isStale(last)) return version
    this.#newest = Math.max(this.#newest, last + 1)
    if (own === undefined) this.#ofAll = last + 1
    else this.#ahead.set(key, last + 1)
    return last + 1
  }

  /**
   * Makes later versions of the key exceed a version that its record has.
   * @returns false if that version is too far in the future to follow
   */
  observe (key: string, version: number): boolean {
    if (!this.clock.observe(version)) return false
    const own = this.#ahead.get(key)
    if (own !== undefined && own >= version && !this.clock.isStale(own)) return true
    if (own === undefined && this.#ahead.size >= this.#maxKeys) this.#freeCapacity()
    this.#ahead.set(own === undefined ? detachedText(key) : key, version)
    this.#newest = Math.max(this.#newest, version)
    return true
  }

  /** Frees at least half of the table, so that this scan is rare. */
  #freeCapacity (): void {
    const passed = this.clock.stamp()
    let newest = this.#ofAll
    for (const [key, version] of this.#ahead) {
      if (version <= passed || this.clock.isStale(version)) this.#ahead.delete(key)
      else newest = Math.max(newest, version)
    }
    if (this.#ahead.size <= this.#maxKeys / 2) return
    this.#ofAll = newest
    this.#ahead.clear()
  }

  #forget (): void {
    this.#ahead.clear()
    this.#newest = this.#ofAll = 0
  }
}
