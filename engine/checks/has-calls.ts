/**
 * Checks of objects that the application supplies, so that a mistake does not first surface in a
 * timer.
 */
import { describe } from './plain.js'

/**
 * @param calls the dotted paths of the required methods; empty if `given` must be a function itself
 * @throws TypeError naming the part and the missing method
 */
export function assertMethods (part: string, given: unknown, calls: readonly string[]): void {
  if (calls.length === 0) {
    if (typeof given === 'function') return
    throw new TypeError(`${part} must be a function, got ${describe(given)}`)
  }
  const [missing] = missingMethods(given, calls)
  if (missing === undefined) return
  throw new TypeError(
    `${part} must be an object with ${calls.join(', ')}, got ${describe(given)}: ` +
      `${part}.${missing} is ${describe(valueAtPath(given, missing))}`
  )
}

/** Returns those of the dotted paths at which `given` has no function. */
export function missingMethods (given: unknown, calls: readonly string[]): string[] {
  return calls.filter(call => typeof valueAtPath(given, call) !== 'function')
}

function valueAtPath (given: unknown, path: string): unknown {
  return path.split('.').reduce<unknown>(
    (object, name) => (object as { readonly [name: string]: unknown } | null | undefined)?.[name],
    given
  )
}
