/**
 * Whether a process may be listening that reads only plain heartbeats (SPEC R36, ADR 77). Such a
 * process shows itself by its hello, its heartbeats or its requests. A client never says that it
 * leaves, so each sign counts for intervals.oldListenerMs.
 *
 * Heartbeats tell the time that is left. So a node that starts later, or that is never asked, knows
 * of the listener too.
 */
import type { Clock } from '../../../engine/ports.js'
import { intervals } from '../../../engine/timing.js'

export class OldListeners {
  readonly #clock: Clock
  readonly #onFirst: () => void
  /** On the monotonic clock. */
  #untilMs = -Infinity

  /** @param onFirst is called when there is one, and there was none */
  constructor (clock: Clock, onFirst: () => void) {
    this.#clock = clock
    this.#onFirst = onFirst
  }

  /** For how long heartbeats have to stay plain. */
  get leftMs (): number {
    return Math.max(0, Math.floor(this.#untilMs - this.#clock.monotonicMs()))
  }

  /** A process of an earlier release has shown itself. */
  seen (): void {
    this.#expect(intervals.oldListenerMs)
  }

  /** @param leftMs as a heartbeat says it; one of an earlier release does not */
  told (leftMs: number | undefined): void {
    if (leftMs === undefined) this.seen()
    // The heartbeat was on its way for a while: nodes must not prolong the time for each other.
    else this.#expect(Math.min(leftMs, intervals.oldListenerMs) - intervals.oldListenerHopMs)
  }

  #expect (forMs: number): void {
    if (forMs <= 0) return
    const nowMs = this.#clock.monotonicMs()
    const isFirst = this.#untilMs <= nowMs
    this.#untilMs = Math.max(this.#untilMs, nowMs + forMs)
    if (isFirst) this.#onFirst()
  }
}
