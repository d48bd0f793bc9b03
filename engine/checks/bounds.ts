/** Checks of the limits (limits.ts) that are passed to an adapter. */
import { describe } from './plain.js'

/**
 * Like assertLimits, but checks only the limits that an adapter enforces.
 * @param names the limits to check, which must be positive integers
 * @throws TypeError naming the invalid limit
 */
export function assertBounds (given: unknown, names: readonly string[]): void {
  if (typeof given !== 'object' || given === null) {
    throw new TypeError(`limits must be the result of limitsWith(), got ${describe(given)}`)
  }
  for (const name of names) {
    const bound = (given as { readonly [name: string]: unknown })[name]
    if (Number.isSafeInteger(bound) && (bound as number) >= 1) continue
    const shown = typeof bound === 'number' ? bound : describe(bound)
    throw new TypeError(`limits.${name} is ${shown}; use a whole number from 1 up`)
  }
}
