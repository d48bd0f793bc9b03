/** The end of a call as plain data: it can be compared, and sent to another process. */
import { MillpondError, type Changed } from '../../../index.js'

export interface Outcome {
  /** `done`, or the code of the error. */
  readonly code: string
  readonly value?: unknown
  readonly changed?: Changed
  readonly message?: string
}

/** @throws an error that has no code */
export async function outcomeOf (call: Promise<unknown>): Promise<Outcome> {
  try {
    return { code: 'done', value: await call }
  } catch (error) {
    if (!(error instanceof MillpondError)) throw error
    return { code: error.code, changed: error.changed, message: error.message }
  }
}

/** The codes that occur, each once and in order. */
export function codesOf (outcomes: readonly Outcome[]): string[] {
  return [...new Set(outcomes.map(({ code }) => code))].sort()
}

/** The outcomes that are no refusal: an answer, or an error that no silence is a reason for. */
export function unrefused (outcomes: readonly Outcome[]): Outcome[] {
  return outcomes.filter(({ code }) => code !== 'UNAVAILABLE' && code !== 'TIMEOUT')
}
