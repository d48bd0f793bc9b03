/**
 * Calls of a program that wait for a later turn of the event loop (engine/turns.ts), and are let go
 * a few at a time. Each may be one of thousands of loops, and makes its next call when it goes on:
 * woken together, they would keep the turn for as long as all these calls take.
 *
 *   invariants   calls go on in the order in which they came, but for those whose time is up
 *                each turn lets at least one slice go
 */

/** Calls that share a promise. About ten slices are let go before the work of the first shows. */
const CALLS_PER_SLICE = 8

class Slice {
  calls = 0
  untilMs = Infinity
  wake = (): void => {}
  readonly woken = new Promise<void>(resolve => {
    this.wake = resolve
  })
}

export class PacedQueue {
  #slices: Slice[] = []

  get isEmpty (): boolean {
    return this.#slices.length === 0
  }

  /** @param untilMs from then on the call is let go whether there is room or not */
  wait (untilMs: number): Promise<void> {
    let slice = this.#slices.at(-1)
    if (slice === undefined || slice.calls === CALLS_PER_SLICE) {
      this.#slices.push(slice = new Slice())
    }
    slice.calls++
    slice.untilMs = Math.min(slice.untilMs, untilMs)
    return slice.woken
  }

  /** Lets calls go until the turn is full. Those that come meanwhile wait for a later one. */
  async letGo (nowMs: number, isFull: () => boolean): Promise<void> {
    const slices = this.#slices
    this.#slices = []
    let woken = 0
    for (const slice of slices) {
      slice.wake()
      woken++
      await slice.woken // its calls go on first
      if (isFull()) break
    }
    const rest: Slice[] = []
    for (const slice of slices.slice(woken)) {
      if (slice.untilMs <= nowMs) slice.wake()
      else rest.push(slice)
    }
    this.#slices = rest.concat(this.#slices)
  }
}
