/**
 * Things that were thrown. Adapters, listeners and callbacks of a program may throw anything, also
 * what is no Error and has no form as text.
 */
import { describe, shortened } from '../checks/plain.js'

/** An error of a program may quote all that it was given. */
const MAX_MESSAGE = 1000

/** Puts a thrown thing in words for messages, of bounded length. Never throws itself. */
export function messageOf (thrown: unknown): string {
  if (typeof thrown === 'string') return shortened(thrown, MAX_MESSAGE)
  try {
    const message = (thrown as { readonly message?: unknown } | null | undefined)?.message
    return typeof message === 'string' && message !== ''
      ? shortened(message, MAX_MESSAGE)
      : describe(thrown)
  } catch {
    return 'something without a form as text'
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
