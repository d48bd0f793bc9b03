/**
 * Emits an event when the wall clock of this process differs from cluster time, and when it agrees
 * again. One wrong clock has no effect while most others are right, so it would otherwise go
 * unnoticed until a second one is wrong.
 */
import type { SharedTime } from '../../engine/base/hlc.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { OnEvent } from '../events.js'

export interface ClockWatchOptions {
  readonly clock: Clock
  readonly time: SharedTime
  readonly onEvent: OnEvent
}

export class ClockWatch {
  readonly #options: ClockWatchOptions
  #differs = false
  #reportedMs = -Infinity

  constructor (options: ClockWatchOptions) {
    this.#options = options
  }

  /**
   * Call this periodically. Events are rate-limited, in case the clock keeps crossing the
   * threshold.
   */
  look (): void {
    const { clock, time, onEvent } = this.#options
    const aheadMs = time.isShared ? Math.round(clock.wallMs() - time.nowMs()) : 0
    const { clockDiffersMs, clockAgreesMs, timingToldMs } = intervals
    const differs = Math.abs(aheadMs) > (this.#differs ? clockAgreesMs : clockDiffersMs)
    const nowMs = clock.monotonicMs()
    if (differs === this.#differs || nowMs - this.#reportedMs < timingToldMs) return
    this.#differs = differs
    this.#reportedMs = nowMs
    onEvent(
      differs
        ? { type: 'clock-differs', aheadMs, from: time.name }
        : { type: 'clock-agrees', aheadMs, from: time.name }
    )
  }
}
