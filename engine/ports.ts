/**
 * The ports through which the core gets time, timers and randomness. (Transport and store are its
 * other two.) The core never calls Date.now, setTimeout or Math.random itself, so a seeded,
 * single-threaded simulation can replace all three.
 */

export interface Clock {
  /**
   * Wall-clock time in milliseconds since 1970, with fractions. It may jump in either direction,
   * and includes time in which the machine was suspended. Used for versions and expiry, never for
   * intervals.
   */
  wallMs(): number
  /**
   * Milliseconds since an arbitrary start, which never decrease. Used for durations and timeouts.
   * It may stop while the machine is suspended.
   */
  monotonicMs(): number
  /**
   * The total time in which the machine was suspended and the monotonic clock stopped, as far as
   * known. Default: 0.
   */
  suspendedMs?(): number
}

export interface Timer {
  cancel(): void
}

export interface Timers {
  /**
   * Calls `fn` once, at least `delayMs` from now; 0 means after the messages and timers that are
   * already due.
   */
  after(delayMs: number, fn: () => void): Timer
}

export interface Random {
  /** An unpredictable integer in [0, 2^32). */
  uint32(): number
}

export interface Ports {
  readonly clock: Clock
  readonly timers: Timers
  readonly random: Random
}

/** Monotonic time that also includes the periods in which the machine was suspended. */
export function elapsedWithSuspendMs (clock: Clock): number {
  return clock.monotonicMs() + (clock.suspendedMs?.() ?? 0)
}
