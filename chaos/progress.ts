/**
 * Lines about a run that is under way. A storm has its verdict only after half an hour, and its
 * user may not want to wait for one that was settled in the first minute.
 */
import type { Truth } from './work/truth.js'

/** The report has more of them, with their excerpts. */
const MOST_MISTAKES = 10

export interface RunProgressParts {
  readonly truth: Pick<Truth, 'nowMs' | 'written'>
  /** All that were found so far, in words. */
  readonly mistakes: () => readonly string[]
  readonly print: (line: string) => void
}

export class RunProgress {
  readonly #parts: RunProgressParts
  readonly #told = new Set<string>()

  constructor (parts: RunProgressParts) {
    this.#parts = parts
  }

  /** Prints a line such as `12:07, 4,012,300 writes: node-killed`, after the new mistakes. */
  tell (what: string): void {
    const mistakes = this.#parts.mistakes()
    for (const mistake of mistakes) {
      if (this.#told.size === MOST_MISTAKES) break
      if (!this.#told.has(mistake)) this.#print(`BROKEN: ${mistake.split('\n', 1).join()}`)
      this.#told.add(mistake)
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
