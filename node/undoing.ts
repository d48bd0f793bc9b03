import { runAllStepsInOrder } from '../engine/base/every-step.js'
import type { Timers } from '../engine/ports.js'
import { intervals } from '../engine/timing.js'
import { settledWithin } from '../engine/base/settled-within.js'

/**
 * Runs the cleanup steps of a failed operation in order, and waits at most intervals.undoTimeoutMs
 * for each. Every step runs even if another fails: a store that does not close must not keep
 * timers, connections and other stores open. Errors are dropped, because the caller already has one
 * to report.
 */
export async function undoAll (
  steps: Iterable<() => Promise<void> | void>,
  timers: Timers
): Promise<void> {
  for (const step of steps) {
    await settledWithin(runAllStepsInOrder([step]), timers, intervals.undoTimeoutMs)
  }
}
