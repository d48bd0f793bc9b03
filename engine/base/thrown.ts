/**
 * Things that were thrown. Adapters, listeners and callbacks of a program may throw anything, also
 * what is no Error and has no form as text.
 */
import { describe, shortened } from '../checks/plain.js'

/** An error of a program may quote all that it was given. */
const MAX_MESSAGE = 1000
/** A getter can make a chain of causes endless. */
const MAX_CAUSES = 8

/** Puts a thrown thing in words for messages, of bounded length. Never throws itself. */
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

/** The Error that was thrown, or one that stands for it and has it as its cause. */
export function asError (thrown: unknown): Error {
  return isError(thrown) ? thrown : new Error(messageOf(thrown), { cause: thrown })
}

/** The `code` of an error of Node or of a library; empty where it has none. */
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

/** What an error says about trying again, as a MillpondError does; undefined if it says nothing. */
export function retryableOf (thrown: unknown): boolean | undefined {
  return isError(thrown) && 'retryable' in thrown && typeof thrown.retryable === 'boolean'
    ? thrown.retryable
    : undefined
}

/** The thrown thing, and then its chain of causes. */
export function causesOf (thrown: unknown): unknown[] {
  const chain = [thrown]
  for (let last = thrown; isError(last) && chain.length < MAX_CAUSES; last = last.cause) {
    if (last.cause === undefined || chain.includes(last.cause)) break
    chain.push(last.cause)
  }
  return chain
}

/** As messageOf, followed by each cause that the message does not quote already. */
export function messageWithCauses (thrown: unknown): string {
  const messages = causesOf(thrown).map(error =>
    // A failed connection to a host with several addresses has a code and no message.
    (isError(error) && error.message === '' && errorCodeOf(error)) || messageOf(error)
  )
  return messages.reduce((all, next) => all.includes(next) ? all : `${all}: ${next}`)
}
