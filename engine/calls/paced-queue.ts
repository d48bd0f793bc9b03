/**
 * A queue of application calls that wait for a later time slice (engine/turns.ts), and are released
 * a few at a time. Each may belong to one of thousands of loops, and makes its next call as soon as
 * it resumes. If all woke together, they would block the event loop until all those calls had run.
 *
 * Calls resume in arrival order, except for those whose deadline has passed. Each time slice
 * releases at least one batch.
 */

/** Calls that share a promise. About ten batches are released before the first one's work shows. */
const CALLS_PER_BATCH = 8

class WaitingBatch {
  calls = 0
  untilMs = Infinity
  wake = (): void => {}
  readonly woken = new Promise<void>(resolve => {
    this.wake = resolve
  })
}

export class PacedQueue {
  #batches: WaitingBatch[] = []

  get isEmpty (): boolean {
    return this.#batches.length === 0
  }

  /** @param untilMs the time from which the call is released even if the time slice is used up */
  wait (untilMs: number): Promise<void> {
    let batch = this.#batches.at(-1)
    if (batch === undefined || batch.calls === CALLS_PER_BATCH) {
      this.#batches.push(batch = new WaitingBatch())
    }
    batch.calls++
    batch.untilMs = Math.min(batch.untilMs, untilMs)
    return batch.woken
  }

  /** Releases calls until the time slice is used up. New calls wait for a later one. */
  async releaseWaiting (nowMs: number, isFull: () => boolean): Promise<void> {
    const batches = this.#batches
    this.#batches = []
    let woken = 0
    for (const batch of batches) {
      batch.wake()
      woken++
      await batch.woken // lets its calls run first
      if (isFull()) break
    }
    const rest: WaitingBatch[] = []
    for (const batch of batches.slice(woken)) {
      if (batch.untilMs <= nowMs) batch.wake()
      else rest.push(batch)
    }
    this.#batches = rest.concat(this.#batches)
  }
}
