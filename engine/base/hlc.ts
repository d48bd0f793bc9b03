/**
 * The hybrid logical clock that issues versions. A version is a safe integer of microseconds since
 * 1970. The other timestamps of the engine, such as expiry times, use the same unit.
 *
 * The milliseconds come from the wall clock, or from the cluster time (SharedTime) if that is
 * later. The low three digits count within a millisecond, and more than 1,000 writes in a
 * millisecond borrow from the next one. Each version is greater than all that this clock issued
 * before, so a writer's order holds even if its wall clock goes back. There is one exception: a
 * clock that ran far ahead while it was isolated steps back once it learns the cluster time.
 *
 * The cluster time, not the local wall clock, decides what lies in the future. A version far in the
 * future is rejected where the write enters. A merge never rejects a version, because replicas
 * would diverge.
 *
 * Unlike the clock in the paper, this one does not advance to the versions of other writers. One
 * future version would otherwise put the writes to every record ahead of newer events. Versions are
 * compared only within a record, so they are tracked per key
 * (replication/writes/write-versions.ts).
 *
 * Source: Kulkarni, Demirbas et al., "Logical Physical Clocks" (2014).
 */
import { describe } from '../checks/arguments.js'
import { elapsedWithSuspendMs, type Clock } from '../ports.js'
import { FutureVersionError } from '../errors.js'
import type { Limits } from '../limits.js'

export const VERSION_UNITS_PER_MS = 1000
/** The latest time that a Date can represent, in the year 275760. */
const MAX_DATE_MS = 8.64e15

/** The cluster time. It decides which versions lie in the future, and what has expired. */
export interface SharedTime {
  /** Milliseconds since 1970, with fractions. */
  nowMs(): number
  /** Whether the time of other machines is known. If not, this is the local wall clock. */
  readonly isShared: boolean
  /** For error messages: `owner` names this process, and `name` names this time source. */
  readonly owner: string
  readonly name: string
}

/** The furthest that `latest` reaches back, for writers that receive the cluster time late. */
const SLOWEST_LINK_MS = 1000

export class HybridClock {
  readonly #clock: Clock
  readonly #time: SharedTime
  readonly #maxFutureMs: number
  readonly #maxBorrowed: number
  #last = 0
  #lastWall = 0
  /** The greatest version that was observed. */
  #seen = 0
  /** The greatest lead in the current and the previous window of limits.maxFutureMs. */
  readonly #leads = { span: 0, latest: 0, before: 0 }

  /** @param time default: the wall clock alone */
  constructor (
    clock: Clock,
    { maxFutureMs, maxBorrowedMs }: Limits,
    time: SharedTime = localTime(clock)
  ) {
    this.#clock = clock
    this.#time = time
    this.#maxFutureMs = maxFutureMs
    this.#maxBorrowed = maxBorrowedMs * VERSION_UNITS_PER_MS
  }

  /**
   * Issues a version for a write without an event time. It is greater than all earlier ones, unless
   * those were issued while the clock was isolated and far ahead.
   * @throws FutureVersionError if the clock is more than limits.maxFutureMs ahead of the cluster
   */
  next (): number {
    const own = this.#own()
    if (!this.#time.isShared) return this.#last = Math.max(this.#last + 1, own)
    const now = this.now()
    const futureLimit = now + this.#maxFutureMs * VERSION_UNITS_PER_MS
    if (own > futureLimit) {
      const { owner, name } = this.#time
      throw new FutureVersionError(
        `the clock of ${owner} is ${this.secondsAhead(own)} s ahead of ${name}, so it cannot ` +
          'timestamp writes. Correct the clock that is wrong, or pass the event time as `at`'
      )
    }
    this.#recordLead(own, now)
    return this.#advanceTo(Math.max(own, now), futureLimit)
  }

  /**
   * Like `next`, for a write that has its own event time. The result only orders writes of equal
   * version, so a wall clock that is too far ahead is ignored and causes no error.
   */
  stamp (): number {
    const own = this.#own()
    if (!this.#time.isShared) return this.#last = Math.max(this.#last + 1, own)
    const now = this.now()
    const futureLimit = now + this.#maxFutureMs * VERSION_UNITS_PER_MS
    return this.#advanceTo(own > futureLimit ? now : Math.max(own, now), futureLimit)
  }

  /**
   * Returns a lower bound on the versions that any process will issue from now on.
   *
   * Each process issues at least the cluster time, but its view of that time lags by the latency of
   * its link. Its own wall clock makes up for the lag unless the nodes are ahead of it. The bound
   * therefore reaches into the past if the nodes are ahead of this process.
   * @returns a getter for the bound. If the cluster time is not known yet, the bound may move back
   *   once, when it becomes known
   */
  present (): () => number {
    const calledMs = elapsedWithSuspendMs(this.#clock)
    let [version, isSure] = [this.#earliestNow(), this.#time.isShared]
    return () => {
      if (isSure || !this.#time.isShared) return version
      isSure = true
      const since = Math.ceil((elapsedWithSuspendMs(this.#clock) - calledMs) * VERSION_UNITS_PER_MS)
      return version = Math.max(0, Math.min(version, this.#earliestNow() - since))
    }
  }

  #earliestNow (): number {
    const now = this.now()
    const earliest = now - SLOWEST_LINK_MS * VERSION_UNITS_PER_MS
    return Math.max(earliest, Math.min(now, this.#own()))
  }

  /** Like `next`, for a further write of the same call. It reads no clock. */
  further (): number {
    return ++this.#last
  }

  #own (): number {
    return this.#lastWall = Math.floor(this.#clock.wallMs() * VERSION_UNITS_PER_MS)
  }

  /** The last reading of the local wall clock, as a version. */
  get lastWall (): number {
    return this.#lastWall
  }

  /** Whether a version is so far ahead that this clock was wrong when it issued or accepted it. */
  isStale (version: number): boolean {
    return version > this.horizon() + this.#maxBorrowed
  }

  /**
   * Discards versions that this clock issued while it was isolated and far ahead. If it continued
   * from them, the cluster would reject every later version.
   */
  #advanceTo (version: number, futureLimit: number): number {
    const next = Math.max(this.#last + 1, version)
    if (this.#seen > futureLimit + this.#maxBorrowed) this.#seen = 0
    this.#last = next > futureLimit + this.#maxBorrowed ? version : next
    return this.#last
  }

  /**
   * Records how far the version of another writer's entry is ahead of the cluster time.
   * @returns false if it is more than limits.maxFutureMs ahead. The entry is still merged
   */
  observe (version: number): boolean {
    if (version <= this.#seen) return true
    const now = this.now()
    if (version > now + this.#maxFutureMs * VERSION_UNITS_PER_MS) return false
    this.#recordLead(version, now)
    this.#seen = version
    return true
  }

  /**
   * The most by which an issued or observed version was ahead of the cluster time, over at least
   * the last limits.maxFutureMs. An entry may be this much older than its version says.
   */
  lead (): number {
    this.#recordLead(0, this.now())
    return Math.max(this.#leads.latest, this.#leads.before)
  }

  #recordLead (version: number, now: number): void {
    const leads = this.#leads
    const span = Math.floor(now / (this.#maxFutureMs * VERSION_UNITS_PER_MS))
    if (span !== leads.span) {
      leads.before = span > leads.span + 1 ? 0 : leads.latest
      leads.latest = 0
      leads.span = span
    }
    leads.latest = Math.max(leads.latest, version - now)
  }

  /** The cluster time in microseconds. Expiry times are compared with it. */
  now (): number {
    return Math.floor(this.#time.nowMs() * VERSION_UNITS_PER_MS)
  }

  /** The latest version a write may carry now. */
  horizon (): number {
    return (this.#time.nowMs() + this.#maxFutureMs) * VERSION_UNITS_PER_MS
  }

  /** By how many seconds a version is ahead of the cluster time. */
  secondsAhead (version: number): number {
    return Math.round(version / VERSION_UNITS_PER_MS - this.#time.nowMs()) / 1000
  }

  /** The name of the time source, for error messages. */
  get timeName (): string {
    return this.#time.name
  }

  /**
   * The version of an event that happened at `at` (a Date, or milliseconds since 1970).
   * @throws TypeError if `at` is not a valid time; FutureVersionError if it is more than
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
    // Version 0 means "none". An event with that version would count as late in an empty shard.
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

function localTime (clock: Clock): SharedTime {
  return {
    nowMs: () => clock.wallMs(),
    isShared: false,
    owner: 'this process',
    name: 'the clock of this process'
  }
}
