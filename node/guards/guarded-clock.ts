/**
 * The guarded clock. Its monotonic time never goes back, and advances at least as fast as the
 * timers.
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { messageOf } from '../../engine/base/thrown.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { describeRejected } from './checks.js'

const MAX_WALL_MS = Number.MAX_SAFE_INTEGER / VERSION_UNITS_PER_MS

/** Reports the failure of a port to the program. */
export type ReportPortFailure = (call: string, failure: string) => void

export function isMs (given: unknown): given is number {
  return Number.isFinite(given)
}

/** Versions are derived from wall time, and must be safe integers. */
export function isWallMs (given: unknown): given is number {
  return isMs(given) && given >= 0 && given <= MAX_WALL_MS
}

export class GuardedClock implements Clock {
  readonly #given: Clock
  readonly #report: ReportPortFailure
  /** The last valid readings. */
  #wallMs: number
  #monotonicMs: number
  #suspendedMs = 0
  /** The sum of all backward jumps of the inner clock. */
  #backMs = 0
  /**
   * The inner clock stalled while a timer ran. From then on, timers set a lower bound on the time.
   */
  #isStalled = false
  #leastMs = -Infinity

  /** @param now the readings from the initial check */
  constructor (
    given: Clock,
    now: { readonly wallMs: number, readonly monotonicMs: number },
    report: ReportPortFailure
  ) {
    this.#given = given
    this.#wallMs = now.wallMs
    this.#monotonicMs = now.monotonicMs
    this.#report = report
  }

  wallMs (): number {
    return this.#wallMs = this.#read('wallMs', isWallMs) ?? this.#wallMs
  }

  monotonicMs (): number {
    const ms = this.#read('monotonicMs', isMs) ?? this.#monotonicMs
    if (ms < this.#monotonicMs) {
      this.#report('clock.monotonicMs', `went back from ${this.#monotonicMs} to ${ms}`)
      this.#backMs += this.#monotonicMs - ms
    }
    this.#monotonicMs = ms
    return Math.max(this.#leastMs, ms + this.#backMs)
  }

  suspendedMs (): number {
    if (this.#given.suspendedMs === undefined) return 0
    const ms = this.#read('suspendedMs', isMs) ?? 0
    return this.#suspendedMs = Math.max(this.#suspendedMs, ms)
  }

  /** Call it when a timer fires. @param setMs the time at which the timer was set */
  timerFired (setMs: number, delayMs: number): void {
    const nowMs = this.monotonicMs()
    const dueMs = setMs + delayMs
    if (delayMs < intervals.tellingTimerMs || nowMs >= dueMs || (nowMs > setMs && !this.#isStalled)) {
      return
    }
    this.#report('clock.monotonicMs', `stayed at ${nowMs} although ${delayMs} ms passed`)
    this.#isStalled = true
    this.#leastMs = dueMs
  }

  /** @returns undefined if the call fails */
  #read (
    call: 'wallMs' | 'monotonicMs' | 'suspendedMs',
    isValid: (given: unknown) => given is number
  ): number | undefined {
    try {
      const given: unknown = this.#given[call]?.()
      if (isValid(given)) return given
      this.#report(`clock.${call}`, `returned ${describeRejected(given)}`)
    } catch (error) {
      this.#report(`clock.${call}`, `failed: ${messageOf(error)}`)
    }
    return undefined
  }
}
