/**
 * Counts failed calls by error code. A code that no fault explains is a violation, so the first
 * call of each code is kept as evidence.
 */
import { messageOf } from '../engine/base/thrown.js'
import { withExcerpt } from './work/problem.js'

/** The form that is sent between processes. */
export type FailuresOfCode = readonly [code: string, count: number, firstCall: string]

export class FailedCalls {
  readonly #byCode = new Map<string, FailuresOfCode>()

  /** @param call a description, with the key and the write concern if there are any */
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

  /** Returns a message for each code that is not in `excused`. */
  unexcused (excused: readonly string[]): string[] {
    return this.all.filter(([code]) => !excused.includes(code)).map(([code, count, firstCall]) =>
      withExcerpt(`calls were refused as ${code}, ${count} in all`, [firstCall])
    )
  }
}
