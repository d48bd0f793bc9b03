/**
 * WriteFailures emits the events of failed writes. A listener may write again, and that write may
 * fail in the same turn of the event loop. So once the time slice is over, failures wait for the
 * next one (SPEC B6).
 *
 * Each failure is emitted once and in order. After the caches have closed, none is delayed.
 */
import type { TimeSlicer } from '../../engine/turns.js'
import type { MillpondEvent, OnMillpondEvent } from '../events.js'

export class WriteFailures {
  readonly #turns: TimeSlicer
  readonly #onEvent: OnMillpondEvent
  /** The failures of at most one time slice. */
  readonly #pending: MillpondEvent[] = []
  #closed = false

  constructor (turns: TimeSlicer, onEvent: OnMillpondEvent) {
    this.#turns = turns
    this.#onEvent = onEvent
  }

  readonly add = (cache: string, key: string, error: unknown): void => {
    if (this.#pending.push({ type: 'write-failed', cache, key, error }) > 1) return
    if (this.#closed || !this.#turns.isOver()) this.#emit()
    else void this.#turns.next().then(() => this.#emit())
  }

  #emit (): void {
    for (const event of this.#pending.splice(0)) this.#onEvent(event)
  }

  /**
   * Emits all pending failures now, because the program may exit as soon as its `close` resolves.
   */
  close (): void {
    this.#closed = true
    this.#emit()
  }
}
