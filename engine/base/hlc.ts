/**
 * Versions: a hybrid logical clock packed into a safe integer, microseconds since 1970.
 *
 * The wall clock gives the milliseconds, or the time that the nodes agree on (SharedTime) where it
 * is later; the low three digits count within a millisecond. Each version is greater than every
 * version that this clock gave before, so a writer's own order stands although its wall clock goes
 * back. There is one exception: a clock that was far ahead, and alone, goes back once it hears the
 * others. More than 1,000 writes in a millisecond borrow from the next one.
 *
 * The future begins where the nodes say, not where one wall clock does. Versions far in the future
 * are refused where a write enters. A merge refuses no version, because replicas would diverge.
 *
 * Unlike the clock of the paper, this one does not follow the versions of other writers: one future
 * version would put the writes to every record ahead of newer events. Versions are compared only
 * within a record, so they are followed per key (replication/writes/record-clock.ts).
 *
 * Source: Kulkarni, Demirbas et al., "Logical Physical Clocks" (2014).
 */
import { describe } from '../checks/plain.js'
import { goneByMs, type Clock } from '../ports.js'
import { FutureVersionError } from '../errors.js'
import type { Limits } from '../limits.js'
import { intervals } from '../timing.js'

export const VERSION_UNITS_PER_MS = 1000
/** The last time that a Date has, in the year 275760. */
const MAX_DATE_MS = 8.64e15

/** The time that several machines agree on: by it the future is judged, and what has expired. */
export interface SharedTime {
  /** Milliseconds since 1970, with fractions. */
  nowMs(): number
  /** Whether other machines were heard: without any, it is this process's own wall clock. */
  readonly isShared: boolean
  /** Whose clock this process's own is, and whose time this is, in words. */
  readonly owner: string
  readonly name: string
}

export class HybridClock {
  readonly #clock: Clock
  readonly #time: SharedTime
  readonly #maxFutureMs: number
  readonly #maxBorrowed: number
  #last = 0
  #lastWall = 0
  /** The greatest version that was observed. */
  #seen = 0
  /** The greatest leads of two spans of limits.maxFutureMs, and the number of the later span. */
  readonly #leads = { span: 0, latest: 0, before: 0 }

  /** @param time default: the wall clock alone */
  constructor (
    clock: Clock,
    { maxFutureMs, maxBorrowedMs }: Limits,
    time: SharedTime = ownTime(clock)
  ) {
    this.#clock = clock
    this.#time = time
    this.#maxFutureMs = maxFutureMs
    this.#maxBorrowed = maxBorrowedMs * VERSION_UNITS_PER_MS
  }

  /**
   * A version for a write that is dated by this clock, greater than any given before,
   * unless these were given while the clock was far ahead, and alone.
   * @throws FutureVersionError when this clock is more than limits.maxFutureMs ahead of the others
   */
  next (): number {
    const own = this.#own()
    if (!this.#time.isShared) return this.#last = Math.max(this.#last + 1, own)
    const now = this.now()
    const horizon = now + this.#maxFutureMs * VERSION_UNITS_PER_MS
    if (own > horizon) {
      const { owner, name } = this.#time
      throw new FutureVersionError(
        `the clock of ${owner} is ${this.secondsAhead(own)} s ahead of ${name}, so it cannot ` +
          'timestamp writes. Correct the clock that is wrong, or pass the event time as `at`'
      )
    }
    this.#noteLead(own, now)
    return this.#after(Math.max(own, now), horizon)
  }

  /**
   * As next, for a write that is not dated by this clock: it only tells writes apart that have the
   * same date.
   */
  stamp (): number {
    const own = this.#own()
    if (!this.#time.isShared) return this.#last = Math.max(this.#last + 1, own)
    const now = this.now()
    const horizon = now + this.#maxFutureMs * VERSION_UNITS_PER_MS
    return this.#after(own > horizon ? now : Math.max(own, now), horizon)
  }

  /**
   * A version-time before which no process dates a write from now on. Each dates by the shared time
   * at least, but knows that only as late as its link is slow. Its own clock makes up for that
   * unless the nodes are ahead of it. So this reaches back where they are ahead of this one.
   * @returns gives it. Where no node was heard yet, it may become earlier once, when one is
   */
  present (): () => number {
    const calledMs = goneByMs(this.#clock)
    let [version, isSure] = [this.#earliestNow(), this.#time.isShared]
    return () => {
      if (isSure || !this.#time.isShared) return version
      isSure = true
      const since = Math.ceil((goneByMs(this.#clock) - calledMs) * VERSION_UNITS_PER_MS)
      return version = Math.max(0, Math.min(version, this.#earliestNow() - since))
    }
  }

  #earliestNow (): number {
    const now = this.now()
    const earliest = now - intervals.slowestLinkMs * VERSION_UNITS_PER_MS
    return Math.max(earliest, Math.min(now, this.#own()))
  }

  /** As next, for a further write of the same call: no clock is read. */
  further (): number {
    return ++this.#last
  }

  #own (): number {
    return this.#lastWall = Math.floor(this.#clock.wallMs() * VERSION_UNITS_PER_MS)
  }

  /** The local wall clock as a version, when this clock last read it. */
  get lastWall (): number {
    return this.#lastWall
  }

  /** Whether a version is so far ahead that this clock was wrong when it gave or accepted it. */
  isStale (version: number): boolean {
    return version > this.horizon() + this.#maxBorrowed
  }

  /**
   * Versions that this clock gave while it was ahead, and alone, are nothing to go on from once
   * the others are heard: they would refuse every later one.
   */
  #after (version: number, horizon: number): number {
    const next = Math.max(this.#last + 1, version)
    if (this.#seen > horizon + this.#maxBorrowed) this.#seen = 0
    this.#last = next > horizon + this.#maxBorrowed ? version : next
    return this.#last
  }

  /**
   * Notes the lead of a version seen in an entry of another writer.
   * @returns false when the version lies more than limits.maxFutureMs ahead; the entry is merged
   *   all the same
   */
  observe (version: number): boolean {
    if (version <= this.#seen) return true
    const now = this.now()
    if (version > now + this.#maxFutureMs * VERSION_UNITS_PER_MS) return false
    this.#noteLead(version, now)
    this.#seen = version
    return true
  }

  /**
   * The most by which a version was ahead of the time when this clock gave or observed it, over the
   * last limits.maxFutureMs at least. An entry may be so much older than its version says.
   */
  lead (): number {
    this.#noteLead(0, this.now())
    return Math.max(this.#leads.latest, this.#leads.before)
  }

  #noteLead (version: number, now: number): void {
    const leads = this.#leads
    const span = Math.floor(now / (this.#maxFutureMs * VERSION_UNITS_PER_MS))
    if (span !== leads.span) {
      leads.before = span > leads.span + 1 ? 0 : leads.latest
      leads.latest = 0
      leads.span = span
    }
    leads.latest = Math.max(leads.latest, version - now)
  }

  /** The version-time now, as the machines agree on it. Expiries are compared with it. */
  now (): number {
    return Math.floor(this.#time.nowMs() * VERSION_UNITS_PER_MS)
  }

  /** The latest version a write may carry now. */
  horizon (): number {
    return (this.#time.nowMs() + this.#maxFutureMs) * VERSION_UNITS_PER_MS
  }

  /** By how many seconds a version lies ahead of the time that the machines agree on. */
  secondsAhead (version: number): number {
    return Math.round(version / VERSION_UNITS_PER_MS - this.#time.nowMs()) / 1000
  }

  /** The time by which a version lies ahead, in words. */
  get timeName (): string {
    return this.#time.name
  }

  /**
   * The version of an event that happened at `at` (a Date, or milliseconds since 1970).
   * @throws TypeError when `at` is no time; FutureVersionError when it lies more than
   *   limits.maxFutureMs ahead
   */
  versionAt (at: Date | number): number {
    const ms = typeof at === 'number' ? at : at instanceof Date ? at.getTime() : NaN
    if (!Number.isFinite(ms) || ms < 0) {
      throw new TypeError(
        'at must be a Date or a non-negative number of milliseconds since 1970, got ' +
          describe(at)
      )
    }
    // 0 is the version of nothing: an event of that time would count as late in an empty shard.
    const version = Math.max(1, Math.round(ms * VERSION_UNITS_PER_MS))
    if (version > this.horizon()) {
      const { owner, name } = this.#time
      const own = this.#own()
      const cause = this.#time.isShared && own > this.horizon()
        ? `the clock of ${owner} is also ${this.secondsAhead(own)} s ahead`
        : "check the clock of the event's source"
      throw new FutureVersionError(
        `event time ${ms <= MAX_DATE_MS ? new Date(ms).toISOString() : `${ms} ms`} is ` +
          `${this.secondsAhead(version)} s ahead of ${name}, but at most ` +
          `${this.#maxFutureMs / 1000} s are allowed; ${cause}`
      )
    }
    return version
  }
}

function ownTime (clock: Clock): SharedTime {
  return {
    nowMs: () => clock.wallMs(),
    isShared: false,
    owner: 'this process',
    name: 'the clock of this process'
  }
}
