/**
 * SIGINT and SIGTERM as an AbortSignal, so that a command can finish cleanly. A later signal ends
 * the process at once, unless it comes so soon that it is a duplicate of the first.
 */
import { constants } from 'node:os'
import { intervals } from '../engine/timing.js'

const SIGNALS = ['SIGINT', 'SIGTERM'] as const

export interface Interrupt {
  readonly signal: AbortSignal
  /**
   * Stops listening, unless a signal has arrived: a duplicate of it would cut off the last line.
   */
  end(): void
}

export function onInterrupt (): Interrupt {
  const controller = new AbortController()
  let firstMs: number | undefined
  const listener = (name: NodeJS.Signals): void => {
    const nowMs = performance.now()
    firstMs ??= nowMs
    if (nowMs - firstMs > intervals.sameSignalMs) process.exit(128 + constants.signals[name])
    controller.abort()
  }
  for (const name of SIGNALS) process.on(name, listener)
  return {
    signal: controller.signal,
    end () {
      if (controller.signal.aborted) return
      for (const name of SIGNALS) process.off(name, listener)
    }
  }
}

/** Resolves when aborted. */
export async function aborted (signal: AbortSignal): Promise<void> {
  if (signal.aborted) return
  await new Promise<void>(resolve => {
    signal.addEventListener('abort', () => resolve(), { once: true })
  })
}
