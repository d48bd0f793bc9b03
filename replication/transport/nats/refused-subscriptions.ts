/**
 * Subscriptions that the server has refused, for lack of a permission or because of its limit.
 * Either may change at any moment on the same connection, without notice. Therefore they are
 * retried at intervals, and on each new connection.
 *
 *   refused (reported once) --natsRefusedRetryMs, or a reconnect--> retrying --refused--> refused
 *                                                                      |
 *                                               a flush completes without a refusal: allowed
 */
import type { Timer, Timers } from '../../../engine/ports.js'
import { intervals } from '../../../engine/timing.js'

export interface RefusedSubscription {
  readonly pattern: string
  readonly reopen: () => void
}

export interface RefusedSubscriptionsOptions {
  readonly timers: Timers
  /**
   * Resolves when the server has processed everything that was sent before, and rejects otherwise.
   */
  readonly flush: () => Promise<void>
  /** Called when the server accepts a pattern that it had refused. */
  readonly onAllowed: (pattern: string) => void
}

export class RefusedSubscriptions {
  readonly #options: RefusedSubscriptionsOptions
  readonly #waiting = new Set<RefusedSubscription>()
  /** Subscriptions that were sent again, and that the server has not answered yet. */
  readonly #retrying = new Set<RefusedSubscription>()
  /** Patterns whose refusal was reported, and that have not worked since. */
  readonly #reported = new Set<string>()
  /** Subscriptions that were last refused because of the limit, with the error message. */
  readonly #overLimit = new Map<RefusedSubscription, string>()
  #timer: Timer | undefined

  constructor (options: RefusedSubscriptionsOptions) {
    this.#options = options
  }

  /** The patterns that are refused, or not yet known to work again. */
  get patterns (): string[] {
    return [...this.#waiting, ...this.#retrying].map(({ pattern }) => pattern)
  }

  /** The error message of the first subscription that is refused because of the limit. */
  get limitProblem (): string | undefined {
    const [first] = this.#overLimit.values()
    return first
  }

  /** @param limitProblem the error message, if the cause is the server's limit */
  add (refused: RefusedSubscription, limitProblem?: string): void {
    if (limitProblem === undefined) this.#overLimit.delete(refused)
    else this.#overLimit.set(refused, limitProblem)
    this.#retrying.delete(refused)
    this.#waiting.add(refused)
    this.#timer ??= this.#options.timers.after(intervals.natsRefusedRetryMs, () => this.retry())
  }

  /** Forgets a subscription that its user has closed. */
  delete (refused: RefusedSubscription): void {
    this.#overLimit.delete(refused)
    if (this.#waiting.delete(refused) || this.#retrying.delete(refused)) {
      this.#reported.delete(refused.pattern)
    }
  }

  /**
   * @returns whether to report this refusal. A pattern is reported once, until it is allowed again
   */
  noteRefusal (pattern: string): boolean {
    if (this.#reported.has(pattern)) return false
    this.#reported.add(pattern)
    return true
  }

  retry (): void {
    this.#timer?.cancel()
    this.#timer = undefined
    for (const refused of this.#waiting) {
      this.#retrying.add(refused)
      refused.reopen()
    }
    this.#waiting.clear()
    if (this.#retrying.size === 0) return
    const all = [...this.#retrying]
    // If the connection is lost first, the next connection retries them.
    this.#options.flush().then(() => this.#allow(all), () => {})
  }

  #allow (all: readonly RefusedSubscription[]): void {
    for (const refused of all) {
      if (!this.#retrying.delete(refused)) continue
      this.#overLimit.delete(refused)
      if (this.#reported.delete(refused.pattern)) this.#options.onAllowed(refused.pattern)
    }
  }

  close (): void {
    this.#timer?.cancel()
    this.#waiting.clear()
    this.#retrying.clear()
    this.#overLimit.clear()
  }
}
