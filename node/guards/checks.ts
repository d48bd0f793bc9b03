/**
 * Checks for user-supplied stores, transports, listeners and functions. They tolerate odd values,
 * such as an object whose getters throw.
 *
 * An adapter may fail with the errors of the library that it is built on, which have no Millpond
 * code. Those become the cause of an error that has one. A TypeError passes unchanged, because it
 * always indicates a bug in the program.
 */
import { missingMethods, describe } from '../../engine/checks/arguments.js'
import { MillpondError } from '../../engine/errors.js'

/** Whether an error can reach the caller as it is. */
export function mayReachCaller (error: unknown): boolean {
  try {
    return error instanceof MillpondError || error instanceof TypeError
  } catch {
    return false
  }
}

export function hasCode (error: unknown): boolean {
  try {
    return error instanceof MillpondError
  } catch {
    return false
  }
}

/**
 * @throws TypeError if an adapter's result is a promise or lacks one of these methods; what its
 *   getters throw
 */
export function assertHasMethods (given: unknown, methods: readonly string[], must: string): void {
  if (isPromise(given)) {
    discard(given)
    throw new TypeError(`${must}, not a promise`)
  }
  const missing = missingMethods(given, methods)
  if (missing.length > 0) throw new TypeError(`${must}: it has no ${missing.join(', ')}`)
}

export function isPromise (given: unknown): given is PromiseLike<unknown> {
  try {
    return typeof (given as { readonly then?: unknown } | null | undefined)?.then === 'function'
  } catch {
    return false
  }
}

/**
 * Handles the rejection of a value that may unexpectedly be a promise. No code awaits such a
 * promise, and an unhandled rejection would end the process.
 */
export function whenRejected (given: unknown, call: (error: unknown) => void): void {
  if (!isPromise(given)) return
  try {
    given.then(undefined, call)
  } catch (error) {
    call(error)
  }
}

/**
 * Returns the result of a user function that must be synchronous. @throws TypeError for a promise
 */
export function requireSync<T> (name: string, result: T): T {
  if (!isPromise(result)) return result
  whenRejected(result, () => {})
  throw new TypeError(`${name} needs a synchronous function, but the function returned a promise`)
}

/**
 * The deepest nesting in an adapter's result: stored shards, one shard, its cursors, one cursor,
 * its bytes.
 */
const MAX_DEPTH = 5

/**
 * Discards a rejected result of an adapter. It may contain promises that no code awaits, and their
 * rejection must not end the process.
 */
export function discard (given: unknown, depth = MAX_DEPTH): void {
  whenRejected(given, () => {})
  if (depth === 0 || typeof given !== 'object' || given === null) return
  if (ArrayBuffer.isView(given)) return
  for (const name of namesOf(given)) {
    try {
      discard((given as { readonly [name: string]: unknown })[name], depth - 1)
    } catch {
      // A getter that throws has no value to discard.
    }
  }
}

function namesOf (given: object): string[] {
  try {
    return Object.keys(given)
  } catch {
    return []
  }
}

/** Describes a rejected value for an error message, and discards it. */
export function describeRejected (given: unknown): string {
  discard(given)
  return describe(given)
}

/**
 * Closes an unusable resource, or a promise of one, if it has a `close` method. Never rejects,
 * because the caller already has an error to report.
 */
export async function closeQuietly (given: unknown): Promise<void> {
  try {
    const opened = await given as { readonly close?: () => unknown } | null | undefined
    await opened?.close?.()
  } catch {
    // The caller reports the original error.
  }
}
