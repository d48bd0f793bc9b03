/**
 * Everything that a run has started ends with it, whatever went wrong in between: processes,
 * mounted disks, connections, folders. A test of ava is such a scope as well.
 */
import { runAllStepsInOrder } from '../engine/base/every-step.js'

export interface Scope {
  /** Aborted if the run is interrupted. */
  readonly signal?: AbortSignal
  /** Registers a cleanup step. The steps run in reverse order. */
  teardown(end: () => unknown): void
  log(...lines: readonly unknown[]): void
}

export class RunScope implements Scope {
  readonly signal: AbortSignal
  readonly #ends: Array<() => Promise<unknown>> = []
  readonly #print: (line: string) => void

  constructor (print: (line: string) => void, signal: AbortSignal) {
    this.signal = signal
    this.#print = print
  }

  teardown (end: () => unknown): void {
    this.#ends.push(async () => await end())
  }

  log (...lines: readonly unknown[]): void {
    this.#print(lines.map(String).join(' '))
  }

  /** Runs all cleanup steps, and then throws the first error. */
  async end (): Promise<void> {
    await runAllStepsInOrder(this.#ends.splice(0).reverse())
  }
}

/**
 * Calls `remove` when the scope ends, or when the process exits first. Call this synchronously
 * after creating the folder, or a signal may arrive in between.
 */
export function removeOnTeardown (scope: Scope, remove: () => void): void {
  process.once('exit', remove)
  scope.teardown(() => {
    process.off('exit', remove)
    remove()
  })
}
