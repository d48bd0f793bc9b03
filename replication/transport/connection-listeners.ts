/** The listeners that are called when a connection is lost or restored. Both adapters use them. */
import type { Subscription } from './transport.js'

export class ConnectionListeners {
  readonly #listeners = new Set<(connected: boolean) => void>()
  readonly #onProblem: (error: unknown) => void

  /** @param onProblem receives exceptions thrown by a listener. The other listeners still run */
  constructor (onProblem: (error: unknown) => void) {
    this.#onProblem = onProblem
  }

  add (listener: (connected: boolean) => void): Subscription {
    // Wrapped, so that the same function registered twice is two listeners.
    const entry = (connected: boolean): void => listener(connected)
    this.#listeners.add(entry)
    return {
      close: () => {
        this.#listeners.delete(entry)
      }
    }
  }

  tell (connected: boolean): void {
    for (const listener of [...this.#listeners]) {
      if (!this.#listeners.has(listener)) continue // an earlier listener has closed it
      try {
        listener(connected)
      } catch (error) {
        this.#onProblem(error)
      }
    }
  }

  clear (): void {
    this.#listeners.clear()
  }
}
