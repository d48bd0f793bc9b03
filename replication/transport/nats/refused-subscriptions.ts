/**
 * Subscriptions that the server refused, for lack of a permission or because of its limit. Either
 * may change at any moment on the same connection, and the server does not say so. Therefore they
 * are opened again at intervals, and with each new connection.
 *
 *   refused (told once) --natsRefusedRetryMs, or a new connection--> asked --refused--> refused
 *                                                                      |
 *                                          the server has answered, and refused nothing: allowed
 */
import type { Timer, Timers } from '../../../engine/ports.js'
import { intervals } from '../../../engine/timing.js'

export interface Refused {
  readonly pattern: string
  readonly reopen: () => void
}

export interface RefusedSubscriptionsOptions {
  readonly timers: Timers
  /** Resolves when the server has answered to all that it was sent before; else rejects. */
  readonly flush: () => Promise<void>
  /** The server takes a pattern again that it had refused. */
  readonly onAllowed: (pattern: string) => void
}

export class RefusedSubscriptions {
  readonly #options: RefusedSubscriptionsOptions
  readonly #waiting = new Set<Refused>()
  /** Opened again, and not answered yet. */
  readonly #asked = new Set<Refused>()
  /** Patterns whose refusal was told, and that do not work since. */
  readonly #told = new Set<string>()
  /** Those whose last refusal was because of the limit, with the error message. */
  readonly #overLimit = new Map<Refused, string>()
  #timer: Timer | undefined

  constructor (options: RefusedSubscriptionsOptions) {
    this.#options = options
  }

  /** Those that do not work, or are not known to work again. */
  get patterns (): string[] {
    return [...this.#waiting, ...this.#asked].map(({ pattern }) => pattern)
  }

  /** The message of the first one that is refused because of the limit. */
  get limitProblem (): string | undefined {
    const [first] = this.#overLimit.values()
    return first
  }

  /** @param limitProblem the error message, if the cause is the server's limit */
  add (refused: Refused, limitProblem?: string): void {
    if (limitProblem === undefined) this.#overLimit.delete(refused)
    else this.#overLimit.set(refused, limitProblem)
    this.#asked.delete(refused)
    this.#waiting.add(refused)
    this.#timer ??= this.#options.timers.after(intervals.natsRefusedRetryMs, () => this.retry())
  }

  /** Its user has closed it. */
  delete (refused: Refused): void {
    this.#overLimit.delete(refused)
    if (this.#waiting.delete(refused) || this.#asked.delete(refused)) {
      this.#told.delete(refused.pattern)
    }
  }

  /** @returns whether the refusal of a pattern is to be told: once, until it is allowed again */
  noteRefusal (pattern: string): boolean {
    if (this.#told.has(pattern)) return false
    this.#told.add(pattern)
    return true
  }

  /** Opens them all again. */
  retry (): void {
    this.#timer?.cancel()
    this.#timer = undefined
    for (const refused of this.#waiting) {
      this.#asked.add(refused)
      refused.reopen()
    }
    this.#waiting.clear()
    if (this.#asked.size === 0) return
    const all = [...this.#asked]
    // Where the connection is lost first, the next one asks for them.
    this.#options.flush().then(() => this.#allow(all), () => {})
  }

  #allow (all: readonly Refused[]): void {
    for (const refused of all) {
      if (!this.#asked.delete(refused)) continue
      this.#overLimit.delete(refused)
      if (this.#told.delete(refused.pattern)) this.#options.onAllowed(refused.pattern)
    }
  }

  close (): void {
    this.#timer?.cancel()
    this.#waiting.clear()
    this.#asked.clear()
    this.#overLimit.clear()
  }
}
