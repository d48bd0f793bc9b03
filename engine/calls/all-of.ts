/** Calls that consist of several parts. */
import { MillpondError, RemoteError } from '../errors.js'

/**
 * Waits for all parts to settle, and throws the first one's error if any failed. The error does not
 * claim that nothing changed if another part may have taken effect.
 * @param others describes, for the message, what the other parts did
 */
export async function allOf<T> (calls: ReadonlyArray<Promise<T>>, others: string): Promise<T[]> {
  const outcomes = await Promise.allSettled(calls)
  const failed = outcomes.find((outcome): outcome is PromiseRejectedResult =>
    outcome.status === 'rejected'
  )
  if (failed === undefined) {
    return outcomes.map(outcome => (outcome as PromiseFulfilledResult<T>).value)
  }
  const error: unknown = failed.reason
  const othersMayHaveApplied = outcomes.some(outcome =>
    outcome.status === 'fulfilled' || !(outcome.reason instanceof MillpondError) ||
    outcome.reason.changed !== 'no'
  )
  throw error instanceof MillpondError && othersMayHaveApplied ? asPartialFailure(error, others) : error
}

/**
 * Converts the error of one part into the error of the whole call. The result does not claim that
 * nothing changed, because another part or an earlier attempt may have taken effect.
 * @param others describes that other part, for the message
 */
export function asPartialFailure (error: MillpondError, others: string): MillpondError {
  if (error.changed !== 'no') return error
  return new RemoteError(error.code, `${error.message}; ${others}`, {
    changed: 'maybe',
    retryable: error.retryable,
    cause: error
  })
}
