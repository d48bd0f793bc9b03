/**
 * Progress lines during a run. A storm may take half an hour, and its user may not want to wait if
 * it already failed in the first minute.
 */
import type { LoadOracle } from './work/truth.js'

/** The report lists more of them, with excerpts of the history. */
const MAX_PRINTED = 10

export interface RunProgressParts {
  readonly truth: Pick<LoadOracle, 'nowMs' | 'written'>
  /** The messages of all violations found so far. */
  readonly mistakes: () => readonly string[]
  readonly print: (line: string) => void
}

export class RunProgress {
  readonly #parts: RunProgressParts
  readonly #printed = new Set<string>()

  constructor (parts: RunProgressParts) {
    this.#parts = parts
  }

  /** Prints any new violations, and then a line such as `12:07, 4,012,300 writes: node-killed`. */
  tell (what: string): void {
    const mistakes = this.#parts.mistakes()
    for (const mistake of mistakes) {
      if (this.#printed.size === MAX_PRINTED) break
      if (!this.#printed.has(mistake)) this.#print(`BROKEN: ${mistake.split('\n', 1).join()}`)
      this.#printed.add(mistake)
    }
    this.#print(mistakes.length === 0 ? what : `${what} (${mistakes.length} broken so far)`)
  }

  #print (what: string): void {
    const { truth: { nowMs, written }, print } = this.#parts
    const seconds = Math.floor(nowMs / 1000)
    const time = `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, '0')}`
    print(`${time}, ${written.toLocaleString('en-US')} writes: ${what}`)
  }
}
