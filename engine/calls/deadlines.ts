/**
 * Calls back when a time is up, for many at once: those that were given the same time end in the
 * order they began, so one timer serves all of them. A write costs no timer of its own, and one
 * link of a list.
 */
import type { Clock, Timer, Timers } from '../ports.js'

export interface Expiring {
  /** On the monotonic clock. */
  readonly deadlineMs: number
  expire(): void
}

/** All that were given the same time, in the order in which they end. */
interface DeadlineLine {
  first: Deadline | undefined
  last: Deadline | undefined
  timer: Timer | undefined
  readonly end: () => void
}

class Deadline implements Timer {
  #line: DeadlineLine | undefined
  #before: Deadline | undefined
  #behind: Deadline | undefined

  constructor (line: DeadlineLine, readonly expiring: Expiring) {
    this.#line = line
    this.#before = line.last
    if (line.last === undefined) line.first = this
    else line.last.#behind = this
    line.last = this
  }

  cancel (): void {
    const line = this.#line
    if (line === undefined) return
    if (this.#before === undefined) line.first = this.#behind
    else this.#before.#behind = this.#behind
    if (this.#behind === undefined) line.last = this.#before
    else this.#behind.#before = this.#before
    this.#line = this.#before = this.#behind = undefined
    if (line.first === undefined) line.end()
  }
}

export class Deadlines {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #timers: Timers
  readonly #lines = new Map<number, DeadlineLine>()

  constructor (
    { clock, timers }: { readonly clock: Pick<Clock, 'monotonicMs'>, readonly timers: Timers }
  ) {
    this.#clock = clock
    this.#timers = timers
  }

  /**
   * @param expire called once, after so many milliseconds
   * @returns takes the deadline away; calling it again, or too late, does nothing
   */
  after (delayMs: number, expire: () => void): () => void {
    const deadline = this.watch(delayMs, {
      deadlineMs: this.#clock.monotonicMs() + delayMs,
      expire
    })
    return () => deadline.cancel()
  }

  /** As after, for one that has just computed its deadline from `delayMs`. */
  watch (delayMs: number, expiring: Expiring): Timer {
    return new Deadline(this.#lines.get(delayMs) ?? this.#begin(delayMs), expiring)
  }

  #begin (delayMs: number): DeadlineLine {
    const line: DeadlineLine = {
      first: undefined,
      last: undefined,
      timer: this.#timers.after(delayMs, () => this.#due(line)),
      end: () => {
        line.timer?.cancel()
        this.#lines.delete(delayMs)
      }
    }
    this.#lines.set(delayMs, line)
    return line
  }

  /** The first in line may be taken away by now: then the next one is waited for. */
  #due (line: DeadlineLine): void {
    line.timer = undefined
    const nowMs = this.#clock.monotonicMs()
    while (line.first !== undefined) {
      const { expiring } = line.first
      if (expiring.deadlineMs > nowMs) {
        line.timer = this.#timers.after(expiring.deadlineMs - nowMs, () => this.#due(line))
        return
      }
      line.first.cancel()
      expiring.expire()
    }
  }
}
