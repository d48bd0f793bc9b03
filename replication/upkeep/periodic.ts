/**
 * Repeats a background task, with a pause between the end of one round and the start of the next.
 */
import type { Timer, Timers } from '../../engine/ports.js'

export class PeriodicTask {
  #timer: Timer | undefined
  #isClosed = false

  /** @param round must not reject */
  constructor (timers: Timers, pauseMs: number, round: () => Promise<void>) {
    const schedule = (): void => {
      if (!this.#isClosed) this.#timer = timers.after(pauseMs, () => void round().then(schedule))
    }
    schedule()
  }

  get isClosed (): boolean {
    return this.#isClosed
  }

  close (): void {
    this.#isClosed = true
    this.#timer?.cancel()
  }
}
