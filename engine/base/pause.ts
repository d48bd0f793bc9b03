/** Sleeps on the injected timers. */
import type { Timers } from '../ports.js'

export function pause (timers: Timers, forMs: number): Promise<void> {
  return new Promise(resolve => {
    timers.after(forMs, resolve)
  })
}
