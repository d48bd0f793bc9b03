/**
 * Helpers for inspecting thrown values. The application's adapters, listeners and callbacks may
 * throw anything, including values that are not Errors and cannot be converted to strings.
 */
import { describe, shortened } from '../checks/arguments.js'

/** An application's error message may quote its whole input. */
const MAX_MESSAGE = 1000
/** A getter can make a chain of causes endless. */
const MAX_CAUSES = 8

/** Returns a message of bounded length for any thrown value. Never throws. */
export function messageOf (thrown: unknown): string {
  if (typeof thrown === 'string') return shortened(thrown, MAX_MESSAGE)
  try {
    const message = (thrown as { readonly message?: unknown } | null | undefined)?.message
    return typeof message === 'string' && message !== ''
      ? shortened(message, MAX_MESSAGE)
      : describe(thrown)
  } catch {
    return 'a value that cannot be printed'
  }
}

/** Returns the thrown value if it is an Error, and otherwise an Error with it as the cause. */
export function asError (thrown: unknown): Error {
  return isError(thrown) ? thrown : new Error(messageOf(thrown), { cause: thrown })
}

/** The `code` of an error from Node or a library, or an empty string if it has none. */
export function errorCodeOf (thrown: unknown): string {
  return isError(thrown) && 'code' in thrown && typeof thrown.code === 'string' ? thrown.code : ''
}

function isError (thrown: unknown): thrown is Error {
  try {
    return thrown instanceof Error
  } catch {
    return false
  }
}

/** The `retryable` flag of an error such as a MillpondError, or undefined if it has none. */
export function retryableOf (thrown: unknown): boolean | undefined {
  return isError(thrown) && 'retryable' in thrown && typeof thrown.retryable === 'boolean'
    ? thrown.retryable
    : undefined
}

/** The thrown value, followed by its chain of causes. */
export function causesOf (thrown: unknown): unknown[] {
  const chain = [thrown]
  for (let last = thrown; isError(last) && chain.length < MAX_CAUSES; last = last.cause) {
    if (last.cause === undefined || chain.includes(last.cause)) break
    chain.push(last.cause)
  }
  return chain
}

/** Like messageOf, but appends each cause that the message does not already quote. */
export function messageWithCauses (thrown: unknown): string {
  const messages = causesOf(thrown).map(error =>
    // A failed connection to a host with several addresses has a code and no message.
    (isError(error) && error.message === '' && errorCodeOf(error)) || messageOf(error)
  )
  return messages.reduce((all, next) => all.includes(next) ? all : `${all}: ${next}`)
}
