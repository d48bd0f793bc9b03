/** The checks that the options of all connectors share. */
import { assertKnown, readOptions } from '../../engine/checks/known.js'
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { consumerPartsOf, type ConsumerParts } from '../../node/cache/reading/consumer-parts.js'

/** The longest delay that a Node.js timer accepts. */
const GREATEST = 2 ** 31 - 1

/** @returns a copy without the undefined options. @throws TypeError for an unknown option */
export function knownOptions<T extends object> (
  options: T,
  names: ReadonlyArray<keyof T & string>,
  where: string
): T {
  const known = new Set<string>(names)
  assertKnown(options, known, where)
  return readOptions(options, known)
}

/** Undefined values are allowed. @throws ConfigError */
export function assertCounts (counts: Readonly<Record<string, unknown>>, least = 1): void {
  for (const [name, count] of Object.entries(counts)) {
    if (count === undefined) continue
    if (Number.isInteger(count) && Number(count) >= least && Number(count) <= GREATEST) continue
    throw new ConfigError(
      `${name} must be an integer from ${least} to ${GREATEST}, got ${describe(count)}`
    )
  }
}

/** Undefined values are allowed. @throws TypeError */
export function assertFunctions (functions: Readonly<Record<string, unknown>>): void {
  for (const [name, given] of Object.entries(functions)) {
    if (given === undefined || typeof given === 'function') continue
    throw new TypeError(`${name} must be a function, got ${describe(given)}`)
  }
}

/** @throws ConfigError */
export function assertOneOf (name: string, given: unknown, words: readonly string[]): void {
  if (words.includes(given as string)) return
  throw new ConfigError(`${name} must be ${words.join(', or ')}, got ${describe(given)}`)
}

/** @throws TypeError if it is not a cache */
export function partsOfCache (cache: object, where: string): ConsumerParts {
  const parts = consumerPartsOf.get(cache)
  if (parts === undefined) throw new TypeError(`${where} needs a cache, got ${describe(cache)}`)
  return parts
}
