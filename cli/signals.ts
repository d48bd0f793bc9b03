/**
 * SIGINT and SIGTERM as an AbortSignal: a command winds up what it is doing and ends well. A later
 * signal ends the process at once, unless it is a copy of the first.
 */
import { constants } from 'node:os'
import { intervals } from '../engine/timing.js'

const SIGNALS = ['SIGINT', 'SIGTERM'] as const

export interface Interrupt {
  readonly signal: AbortSignal
  /** Stops listening, unless a signal has come: its copy would cut off the last line. */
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
