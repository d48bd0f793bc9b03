/**
 * The calls that have failed, by the codes of their errors. A code that no fault explains is a
 * mistake, and one call shows it: the first of each code is kept in words.
 */
import { messageOf } from '../engine/base/thrown.js'
import { withExcerpt } from './work/problem.js'

/** As it travels between processes. */
export type FailuresOfCode = readonly [code: string, count: number, firstCall: string]

export class FailedCalls {
  readonly #byCode = new Map<string, FailuresOfCode>()

  /** @param call in words, with its key and its write concern where it has them */
  note (call: string, error: unknown): void {
    const { code = String(error) } = error as { code?: string }
    this.add([code, 1, `${call}: ${messageOf(error)}`])
  }

  add ([code, count, call]: FailuresOfCode): void {
    const [, before = 0, firstCall = call] = this.#byCode.get(code) ?? []
    this.#byCode.set(code, [code, before + count, firstCall])
  }

  get all (): FailuresOfCode[] {
    return [...this.#byCode.values()]
  }

  get counts (): Map<string, number> {
    return new Map(this.all.map(([code, count]) => [code, count]))
  }

  get total (): number {
    return this.all.reduce((sum, [, count]) => sum + count, 0)
  }

  /** A mistake for each code that is none of these. */
  unexcused (excused: readonly string[]): string[] {
    return this.all.filter(([code]) => !excused.includes(code)).map(([code, count, firstCall]) =>
      withExcerpt(`calls were refused as ${code}, ${count} in all`, [firstCall])
    )
  }
}
