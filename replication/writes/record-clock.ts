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
import { ownText } from '../../engine/base/own-text.js'
import type { Limits } from '../../engine/limits.js'
import type { Write } from '../../engine/write/write.js'
import { RecentWrites, type Restamp } from './recent-writes.js'

export class RecordClock {
  readonly clock: HybridClock
  readonly #maxKeys: number
  readonly #recent: RecentWrites
  /** The last version of each key that runs ahead of the clock. */
  readonly #ahead = new Map<string, number>()
  /** No key runs further ahead. */
  #newest = 0
  /** The last version of all other keys, once too many ran ahead to tell them apart. */
  #ofAll = 0

  constructor (clock: HybridClock, limits: Limits) {
    this.clock = clock
    this.#maxKeys = limits.maxKeysAhead
    this.#recent = new RecentWrites(clock, limits)
  }

  /** As HybridClock.next. */
  next (key: string): number {
    return this.#give(key, this.clock.next())
  }

  /** As HybridClock.further. */
  further (key: string): number {
    return this.#give(key, this.clock.further())
  }

  /** As HybridClock.stamp. */
  stamp (key: string): number {
    return this.#after(key, this.clock.stamp())
  }

  /**
   * An event takes two stamps: an old replacement is taken in two parts, and an expiry writes right
   * after this event, before another one of equal time (engine/write/ending-writes.ts).
   * @param version of the event. An equal stamp would say that it has no event time
   */
  eventStamp (key: string, version?: number): number {
    this.stamp(key)
    const stamp = this.stamp(key)
    return stamp === version ? this.stamp(key) : stamp
  }

  /** Lets an event of "now" come after an operation of this date, which would survive a tie. */
  noteOperation (key: string, version: number): void {
    this.#recent.note(key, version + 1)
  }

  /** As RecentWrites.versionOf. Call it after taking the stamp of the event. */
  ofEvent (key: string, event: number): number {
    return this.#recent.versionOf(key, event)
  }

  /**
   * @param restamps of earlier writes to the key, oldest first. Those that the event had won over
   *   are taken out, since they are remembered from now on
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

  #give (key: string, ofClock: number): number {
    const version = this.#after(key, ofClock)
    this.#recent.note(key, version)
    return version
  }

  /**
   * @param version one that the clock has just given
   * @returns the same, or a later one if the key runs ahead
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
   * Makes later versions of the key exceed one that its record holds.
   * @returns false if that one is too far in the future to follow
   */
  observe (key: string, version: number): boolean {
    if (!this.clock.observe(version)) return false
    const own = this.#ahead.get(key)
    if (own !== undefined && own >= version && !this.clock.isStale(own)) return true
    if (own === undefined && this.#ahead.size >= this.#maxKeys) this.#makeRoom()
    this.#ahead.set(own === undefined ? ownText(key) : key, version)
    this.#newest = Math.max(this.#newest, version)
    return true
  }

  /** Frees at least half of the table, so that the walk is rare. */
  #makeRoom (): void {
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
