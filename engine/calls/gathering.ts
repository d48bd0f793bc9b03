/**
 * An adaptive linger: items are sent at once after an idle period, and in batches under load.
 *
 * The pause after a run grows with the number of items in that run, so a few items hardly wait.
 * Many items lengthen the pause, in which still more accumulate, until it reaches the full
 * interval. Timers count whole milliseconds, so the fraction of a pause is carried over to the next
 * one.
 */
import type { Ports, Timer } from '../ports.js'
import { lingerMs } from '../timing.js'

export class Linger {
  readonly #ports: Pick<Ports, 'clock' | 'timers'>
  readonly #intervalMs: number
  readonly #run: () => void
  #timer: Timer | undefined
  #isHurried = false
  #count = 0
  #pauseEndsMs = 0

  /** @param intervalMs the longest that an item waits */
  constructor (ports: Pick<Ports, 'clock' | 'timers'>, intervalMs: number, run: () => void) {
    this.#ports = ports
    this.#intervalMs = intervalMs
    this.#run = run
    this.#pause()
  }

  /** Counts one more waiting item. All items of one event loop iteration share a run. */
  add (): void {
    this.#count++
    if (this.#timer !== undefined) return
    this.#arm(Math.max(0, Math.floor(this.#pauseEndsMs - this.#ports.clock.monotonicMs())))
  }

  /** Ends the pause. */
  hurry (): void {
    if (this.#isHurried) return // otherwise each call would postpone the run again
    this.cancel()
    this.#isHurried = true
    this.#arm(0)
  }

  cancel (): void {
    this.#timer?.cancel()
  }

  #arm (delayMs: number): void {
    this.#timer = this.#ports.timers.after(delayMs, () => {
      this.#timer = undefined
      this.#isHurried = false
      this.#pause()
      this.#run()
    })
  }

  #pause (): void {
    const nowMs = this.#ports.clock.monotonicMs()
    const owedMs = Math.min(1, Math.max(0, this.#pauseEndsMs - nowMs))
    const pauseMs = owedMs + lingerMs(this.#intervalMs, this.#count)
    this.#pauseEndsMs = nowMs + Math.min(this.#intervalMs, pauseMs)
    this.#count = 0
  }
}
