/**
 * Many consumers may share one AbortSignal, so they share one listener on it. With a listener each,
 * Node would warn of a leak, and Millpond must not raise the listener limit of the application's
 * signal.
 */
import type { Timers } from '../ports.js'

interface SharedListener {
  readonly calls: Set<() => void>
  readonly listener: () => void
}

const sharedListeners = new WeakMap<AbortSignal, SharedListener>()

/**
 * Registers a callback for a future abort. It is not called if the signal is already aborted.
 * @returns a function that unregisters it
 */
export function onAbort (signal: AbortSignal, call: () => void): () => void {
  const shared = sharedListeners.get(signal) ?? addSharedListener(signal)
  const own = (): void => call() // the same function may be given twice
  shared.calls.add(own)
  return () => {
    if (shared.calls.delete(own) && shared.calls.size === 0) removeSharedListener(signal, shared)
  }
}

function addSharedListener (signal: AbortSignal): SharedListener {
  const calls = new Set<() => void>()
  const listener = (): void => {
    for (const call of [...calls]) call()
  }
  const shared = { calls, listener }
  signal.addEventListener('abort', listener)
  sharedListeners.set(signal, shared)
  return shared
}

/** Removes the shared listener. It must not throw, because the call already has its outcome. */
function removeSharedListener (signal: AbortSignal, { listener }: SharedListener): void {
  sharedListeners.delete(signal)
  try {
    signal.removeEventListener('abort', listener)
  } catch {
    // The application may have passed its own implementation of a signal.
  }
}

/** Sleeps until the time is up or the signal is aborted. It leaves no timer, and never rejects. */
export function pauseUnlessAborted (
  timers: Timers,
  forMs: number,
  signal: AbortSignal
): Promise<void> {
  return new Promise(resolve => {
    if (signal.aborted) return resolve()
    const end = (): void => {
      timer.cancel()
      stopListening()
      resolve()
    }
    const [timer, stopListening] = [timers.after(forMs, end), onAbort(signal, end)]
  })
}
