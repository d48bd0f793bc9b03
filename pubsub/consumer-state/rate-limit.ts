/**
 * A token bucket that limits the records a consumer reads per second. It releases tokens in
 * portions of about a twentieth of a second, so that a high rate does not cause one request per
 * record. Up to 20 records per second, a portion is one record.
 */
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'

export class RateLimit {
  readonly #clock: Clock
  #perSecond: number
  #tokens: number
  #filledMs: number

  /** @param perSecond records per second; Infinity for no limit */
  constructor (clock: Clock, perSecond: number) {
    this.#clock = clock
    this.#perSecond = perSecond
    this.#tokens = this.#capacity
    this.#filledMs = clock.monotonicMs()
  }

  /** The old and the new rate must both be finite, or both be Infinity. */
  changeTo (perSecond: number): void {
    this.#perSecond = perSecond
  }

  get #capacity (): number {
    return Math.max(1, this.#perSecond * intervals.rateBurstMs / 1000)
  }

  /** The number of records that may be read now: 0 while less than half a burst is saved up. */
  get allowed (): number {
    if (this.#perSecond === Infinity) return Infinity
    const now = this.#clock.monotonicMs()
    this.#tokens = Math.min(
      this.#capacity,
      this.#tokens + (now - this.#filledMs) / 1000 * this.#perSecond
    )
    this.#filledMs = now
    return this.#tokens >= this.#portion ? Math.floor(this.#tokens) : 0
  }

  get #portion (): number {
    return Math.max(1, this.#capacity / 2)
  }

  /**
   * The time until a read is allowed. It is rounded up to a whole millisecond, because a timer
   * could round a fraction down to zero again and again.
   */
  get waitMs (): number {
    return this.allowed > 0
      ? 0
      : Math.max(1, Math.ceil((this.#portion - this.#tokens) / this.#perSecond * 1000))
  }

  take (records: number): void {
    this.#tokens -= records
  }
}
