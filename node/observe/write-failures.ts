/**
 * Tells of failed writes. A listener may write again, and that write may fail in the same turn of
 * the event loop. So once a turn is over, failures wait for the next one (SPEC B6).
 *
 *   invariants   each is told once, in order; none waits once the caches take no more writes
 */
import type { Turns } from '../../engine/turns.js'
import type { MillpondEvent, OnMillpondEvent } from '../events.js'

export class WriteFailures {
  readonly #turns: Turns
  readonly #onEvent: OnMillpondEvent
  /** Those of one turn at most. */
  readonly #untold: MillpondEvent[] = []
  #closed = false

  constructor (turns: Turns, onEvent: OnMillpondEvent) {
    this.#turns = turns
    this.#onEvent = onEvent
  }

  readonly add = (cache: string, key: string, error: unknown): void => {
    if (this.#untold.push({ type: 'write-failed', cache, key, error }) > 1) return
    if (this.#closed || !this.#turns.isOver()) this.#tell()
    else void this.#turns.next().then(() => this.#tell())
  }

  #tell (): void {
    for (const event of this.#untold.splice(0)) this.#onEvent(event)
  }

  /** The program may exit in the turn in which its close ends. */
  close (): void {
    this.#closed = true
    this.#tell()
  }
}
