/**
 * The calls of the load (load.ts) and their answers, one line each. All lines are passed on to be
 * saved. The latest lines of each record also stay in memory, so that a violation can quote the
 * calls that prove it. They are found by their wording, which the callers of `note` must therefore
 * keep.
 */
import { withExcerpt } from './problem.js'

/** Older lines are only on disk, and appear in no excerpt. */
const LINES_PER_RECORD = 2000

export class CallLog {
  onLine: (line: string) => void = () => {}
  readonly #nowMs: () => number
  readonly #last = new Map<string, string[]>()

  constructor (nowMs: () => number) {
    this.#nowMs = nowMs
  }

  note (key: string, what: string): void {
    const line = `${this.#nowMs()} ${key} ${what}`
    const lines = this.#last.get(key) ?? []
    this.#last.set(key, lines)
    if (lines.push(line) > LINES_PER_RECORD) lines.shift()
    this.onLine(line)
  }

  /** Appends the writes of these states to a violation about a register. */
  withStates (key: string, mistake: string, states: readonly unknown[]): string {
    const numbers = states.filter(Number.isInteger).join('|')
    return this.#withMatchingLines(key, mistake, new RegExp(` (?:put|delete) (?:${numbers}) `))
  }

  /**
   * Appends all writes of the record that may have taken effect, as for a counter or a permanent
   * record.
   */
  withWrites (key: string, mistake: string): string {
    return this.#withMatchingLines(key, mistake, /\(ack .*: (?:done|maybe)$/)
  }

  /** Appends the last `count` deliveries of the record to a violation about a consumer. */
  withDeliveries (key: string, mistake: string, count: number): string {
    return this.#withMatchingLines(key, mistake, / shown /, count)
  }

  #withMatchingLines (key: string, mistake: string, wanted: RegExp, count = Infinity): string {
    const lines = this.#last.get(key) ?? []
    return withExcerpt(mistake, lines.filter(line => wanted.test(line)).slice(-count))
  }
}
