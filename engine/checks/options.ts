/**
 * Checks of the values of options and arguments. Each throws an error that names the option, says
 * what it must be, and describes what it got. Configurations and messages are nested, and are
 * checked against schemas instead (schema.ts).
 */
import { ConfigError } from '../errors.js'
import { assertKnown, describe, readOptions } from './arguments.js'

/** Options by name. One that is undefined counts as absent, and passes. */
type Named = Readonly<Record<string, unknown>>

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

/** @throws TypeError */
export function assertFunction (name: string, given: unknown): void {
  if (typeof given !== 'function') throw new TypeError(mustBe(name, 'a function', given))
}

/** @throws TypeError */
export function assertFunctions (options: Named): void {
  for (const [name, given] of Object.entries(options)) {
    if (given !== undefined) assertFunction(name, given)
  }
}

/** @throws TypeError */
export function assertBooleans (options: Named): void {
  for (const [name, given] of Object.entries(options)) {
    if (given === undefined || typeof given === 'boolean') continue
    throw new TypeError(mustBe(name, 'true or false', given))
  }
}

/** @throws TypeError */
export function assertString (name: string, given: unknown): asserts given is string {
  if (typeof given !== 'string') throw new TypeError(mustBe(name, 'a string', given))
}

/**
 * Accepts only safe integers.
 * @param Failure the class of the error, which is part of the documented contract of each call
 */
export function assertInteger (
  name: string,
  given: unknown,
  min: number,
  max = Infinity,
  Failure: new(message: string) => Error = ConfigError
): asserts given is number {
  if (Number.isSafeInteger(given) && Number(given) >= min && Number(given) <= max) return
  const range = max === Infinity ? `from ${min} up` : `from ${min} to ${max}`
  throw new Failure(mustBe(name, `an integer ${range}`, given))
}

/** @throws ConfigError */
export function assertOneOf (name: string, given: unknown, words: readonly string[]): void {
  if (words.includes(given as string)) return
  throw new ConfigError(mustBe(name, words.join(', or '), given))
}

function mustBe (name: string, what: string, given: unknown): string {
  return `${name} must be ${what}, got ${describe(given)}`
}
