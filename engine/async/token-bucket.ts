/**
 * The token bucket behind the rate limits of consumers, throttles and repair. It has no timer and
 * no queue: the caller passes the time, and decides who waits.
 *
 * The balance may be negative. So an item of any size gets through, and later ones wait until the
 * debt is paid off.
 */

export class TokenBucket {
  #tokens: number
  #filledMs: number

  /**
   * The bucket begins full.
   * @param perSecond must be finite and above 0
   * @param capacity the most tokens that are saved up. With 0, idle time earns no credit
   * @param nowMs on the monotonic clock, like all times here
   */
  constructor (public perSecond: number, public capacity: number, nowMs: number) {
    this.#tokens = capacity
    this.#filledMs = nowMs
  }

  /** Adds the tokens that were earned since the last call. @returns the balance */
  refill (nowMs: number): number {
    const earned = (nowMs - this.#filledMs) / 1000 * this.perSecond
    this.#filledMs = nowMs
    return this.#tokens = Math.min(this.capacity, this.#tokens + earned)
  }

  /** Takes tokens from the balance of the last refill. A negative number gives them back. */
  take (tokens: number): void {
    this.#tokens -= tokens
  }

  /** The time from the last refill until the balance reaches `tokens`. It may be negative. */
  msUntil (tokens: number): number {
    return (tokens - this.#tokens) / this.perSecond * 1000
  }

  /** When the debt is paid off. That is in the past if there is none. */
  get paidAtMs (): number {
    return this.#filledMs + this.msUntil(0)
  }
}
