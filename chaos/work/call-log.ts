/**
 * The calls of a load (load.ts) and their answers, a line each. All lines are handed on, to be
 * written down. The last ones of each record stay: a judge names those that show its mistake.
 * They are found by their wording, which load.ts and truth.ts have to keep.
 */
import { withExcerpt } from './problem.js'

/** Older lines are only on disk, and no excerpt has them. */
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

  /** A mistake about a register, and below it the writes of these states. */
  withStates (key: string, mistake: string, states: readonly unknown[]): string {
    const numbers = states.filter(Number.isInteger).join('|')
    return this.#told(key, mistake, new RegExp(` (?:put|delete) (?:${numbers}) `))
  }

  /** A mistake that follows from all writes of its record: of a sum, or of one that stays. */
  withWrites (key: string, mistake: string): string {
    return this.#told(key, mistake, /\(ack .*: (?:done|maybe)$/)
  }

  /** A mistake of a consumer, and below it so many of the last deliveries of the record. */
  withDeliveries (key: string, mistake: string, count: number): string {
    return this.#told(key, mistake, / shown /, count)
  }

  #told (key: string, mistake: string, wanted: RegExp, count = Infinity): string {
    const lines = this.#last.get(key) ?? []
    return withExcerpt(mistake, lines.filter(line => wanted.test(line)).slice(-count))
  }
}
