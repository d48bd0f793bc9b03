/**
 * How long a suite waits. An adapter that loses messages or never answers would make every test
 * wait for the full timeout. So after the first timeout, the suite uses a shorter one: it has
 * failed already, and the other tests only show what else is wrong.
 *
 * Neither time is a performance requirement. A working adapter needs a fraction of the shorter one.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { waitFor } from './wait-for.js'

export class SuiteTimeout {
  #ms: number
  readonly #laterMs: number

  constructor (firstMs = 5000, laterMs = 1000) {
    this.#ms = firstMs
    this.#laterMs = laterMs
  }

  /**
   * Waits until the condition holds.
   * @throws Error that names `what` on a timeout
   */
  async until (condition: () => boolean, what: string): Promise<void> {
    try {
      await waitFor(condition, what, this.#ms)
    } catch (error) {
      this.#ms = this.#laterMs
      throw error
    }
  }

  /**
   * Waits for a call to settle.
   * @throws the error of the call, or an Error that names `what` on a timeout
   */
  async settled<T> (call: Promise<T>, what: string): Promise<T> {
    const ms = this.#ms
    const over = new AbortController()
    const late = sleep(ms, undefined, { signal: over.signal }).then(() => {
      this.#ms = this.#laterMs
      throw new Error(`timed out after ${ms} ms waiting for ${what}`)
    })
    late.catch(() => undefined)
    try {
      return await Promise.race([call, late])
    } finally {
      over.abort()
    }
  }
}
