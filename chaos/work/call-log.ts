/**
 * The calls of a load (load.ts) and their answers, a line each. All lines are handed on, to be
 * written down. The last ones of each record stay, to be told with a mistake about it.
 */
import { EXCERPT_LINES, withExcerpt } from './problem.js'

export class CallLog {
  onLine: (line: string) => void = () => {}
  readonly #nowMs: () => number
  readonly #last = new Map<string, string[]>()

  constructor (nowMs: () => number) {
    this.#nowMs = nowMs
  }

  note (key: string, what: string): void {
    const line = `${this.#nowMs()} ${key} ${what}`
    this.#last.set(key, [...this.#last.get(key) ?? [], line].slice(-EXCERPT_LINES))
    this.onLine(line)
  }

  /** A mistake in words, and below it the last calls about its record. */
  withStory (key: string, mistake: string): string {
    return withExcerpt(mistake, this.#last.get(key) ?? [])
  }
}
