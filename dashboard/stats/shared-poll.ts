/**
 * A SharedPoll is a request whose result all viewers share (SPEC W4). A read never waits: it
 * returns the last result, and starts the next poll if that is due. So there are no polls without a
 * viewer. One poll runs at a time. A failed poll leaves no value, because an old one would be
 * mistaken for the current state.
 */
import { errorCodeOf } from '../../engine/base/thrown.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'

/** Empty before the first poll has ended. */
export interface Polled<T> {
  readonly value?: T
  /** Only the error code, because the message may quote a key. */
  readonly failure?: string
  /** Since the poll ended. */
  readonly ageMs?: number
}

export class SharedPoll<T> {
  #result: Omit<Polled<T>, 'ageMs'> & { readonly atMs: number } | undefined
  #dueMs = -Infinity
  #readMs = -Infinity
  #isRunning = false
  #isOutdated = false

  /** @param pauseMs computes the pause after a poll from its duration */
  constructor (
    private readonly clock: Clock,
    private readonly request: () => Promise<T>,
    private readonly pauseMs: (tookMs: number) => number
  ) {}

  read (): Polled<T> {
    const nowMs = this.clock.monotonicMs()
    // The first viewer in the morning must not be shown the state of last night.
    if (nowMs - Math.max(this.#readMs, this.#dueMs) > intervals.dashboardIdleMs) {
      this.#result = undefined
    }
    this.#readMs = nowMs
    if (!this.#isRunning && (this.#isOutdated || nowMs >= this.#dueMs)) void this.#poll(nowMs)
    if (this.#result === undefined) return {}
    const { atMs, ...result } = this.#result
    return { ...result, ageMs: Math.round(nowMs - atMs) }
  }

  /** The result is known to have changed, so the next poll needs no pause before it. */
  invalidate (): void {
    this.#isOutdated = true
  }

  /** Never rejects. */
  async #poll (begunMs: number): Promise<void> {
    this.#isRunning = true
    this.#isOutdated = false
    let result: Polled<T>
    try {
      result = { value: await this.request() }
    } catch (error) {
      result = { failure: errorCodeOf(error) || 'an error without a code' }
    }
    const atMs = this.clock.monotonicMs()
    // A failure has usually just waited for a timeout, which costs no work, so its pause is capped.
    const maxPauseMs = result.failure === undefined ? Infinity : intervals.monitorMs
    this.#dueMs = atMs + Math.min(this.pauseMs(atMs - begunMs), maxPauseMs)
    this.#result = { ...result, atMs }
    this.#isRunning = false
  }
}
