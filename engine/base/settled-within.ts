import type { Timers } from '../ports.js'

/**
 * Waits up to `timeoutMs` for a promise. It never rejects, and a late rejection counts as handled.
 * @returns whether the promise was fulfilled or rejected in time
 */
export function settledWithin (
  promise: Promise<unknown>,
  timers: Timers,
  timeoutMs: number
): Promise<boolean> {
  return new Promise(resolve => {
    const timer = timers.after(timeoutMs, () => resolve(false))
    const settled = (): void => {
      timer.cancel()
      resolve(true)
    }
    promise.then(settled, settled)
  })
}
