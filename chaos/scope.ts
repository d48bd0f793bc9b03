/**
 * Everything that a run has started ends with it, whatever went wrong in between: processes,
 * mounted disks, connections, folders. A test of ava is such a scope as well.
 */
import { everyStepInTurn } from '../engine/base/every-step.js'

export interface Scope {
  /** Is aborted where the run is to end early. */
  readonly signal?: AbortSignal
  /** The last one that was given is called first. */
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

  /** Ends all, and then throws what the first of them threw. */
  async end (): Promise<void> {
    await everyStepInTurn(this.#ends.splice(0).reverse())
  }
}

/**
 * Removes at the end of the scope, or of the process: a scope may take too long to end. Call it in
 * the turn that made the folder, or a signal may come in between.
 */
export function removeInTheEnd (scope: Scope, remove: () => void): void {
  process.once('exit', remove)
  scope.teardown(() => {
    process.off('exit', remove)
    remove()
  })
}
