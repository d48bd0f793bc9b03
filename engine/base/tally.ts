/**
 * Counts events that may occur thousands of times per second, and reports the count at most once
 * per second. Reporting each event would flood the log.
 */
import type { Timer, Timers } from '../ports.js'
import { intervals } from '../timing.js'

export class ThrottledCounter {
  readonly #timers: Timers
  readonly #report: (count: number) => void
  #count = 0
  #timer: Timer | undefined
  #closed = false

  /** @param report is called with the count, within a second of the first event */
  constructor (timers: Timers, report: (count: number) => void) {
    this.#timers = timers
    this.#report = report
  }

  add (): void {
    if (this.#closed) return
    this.#count++
    this.#timer ??= this.#timers.after(intervals.tallyMs, () => this.#flush())
  }

  #flush (): void {
    const count = this.#count
    this.#count = 0
    this.#timer = undefined
    this.#report(count)
  }

  /** Reports the outstanding count at once, and ignores later events. */
  close (): void {
    this.#closed = true
    this.#timer?.cancel()
    if (this.#count > 0) this.#flush()
  }
}
