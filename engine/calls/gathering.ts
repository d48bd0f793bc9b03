/**
 * When things that gather are sent on: at once after quiet, and in batches under load.
 *
 * The pause after a run follows from the number of things in it. So few things hardly wait. Many
 * make the pause longer, in which more gather, until it is the whole interval. Timers count whole
 * milliseconds, so the fraction of a pause is added to the next one.
 */
import type { Ports, Timer } from '../ports.js'
import { gatherPauseMs } from '../timing.js'

export class Gathering {
  readonly #ports: Pick<Ports, 'clock' | 'timers'>
  readonly #intervalMs: number
  readonly #run: () => void
  #timer: Timer | undefined
  #isHurried = false
  #count = 0
  #pauseEndsMs = 0

  /** @param intervalMs the longest that a thing waits */
  constructor (ports: Pick<Ports, 'clock' | 'timers'>, intervalMs: number, run: () => void) {
    this.#ports = ports
    this.#intervalMs = intervalMs
    this.#run = run
    this.#pause()
  }

  /** One more thing waits. All things of one turn of the event loop share their run. */
  add (): void {
    this.#count++
    if (this.#timer !== undefined) return
    this.#arm(Math.max(0, Math.floor(this.#pauseEndsMs - this.#ports.clock.monotonicMs())))
  }

  /** Ends the pause. */
  hurry (): void {
    if (this.#isHurried) return // or each call would put the run off again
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
    const pauseMs = owedMs + gatherPauseMs(this.#intervalMs, this.#count)
    this.#pauseEndsMs = nowMs + Math.min(this.#intervalMs, pauseMs)
    this.#count = 0
  }
}
