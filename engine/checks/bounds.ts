/** Bounds as values (limits.ts): those of a configuration, and those that an adapter keeps. */
import { describe } from './plain.js'

/**
 * As assertLimits, for an adapter, which is handed its limits and keeps some of them.
 * @param names of bounds that are whole numbers
 * @throws TypeError naming the bound that cannot be
 */
export function assertBounds (given: unknown, names: readonly string[]): void {
  if (typeof given !== 'object' || given === null) {
    throw new TypeError(`limits must be the result of limitsWith(), got ${describe(given)}`)
  }
  for (const name of names) {
    const bound = (given as { readonly [name: string]: unknown })[name]
    if (Number.isSafeInteger(bound) && (bound as number) >= 1) continue
    const told = typeof bound === 'number' ? bound : describe(bound)
    throw new TypeError(`limits.${name} is ${told}; use a whole number from 1 up`)
  }
}
