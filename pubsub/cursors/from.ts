/** The option `from`, which says where a consumer starts (SPEC C22, C23). */
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { looksLikeCursor } from './cursor-text.js'

/** Any string. Unlike `string`, this keeps the literals of a union visible to autocompletion. */
type AnyText = string & Record<never, never>

type Stored = AnyText | readonly string[]

export type From =
  | 'earliest'
  | 'latest'
  | Date
  | number
  | Stored
  | ((shards: readonly number[]) => Stored | Promise<Stored>)

export type CheckedFrom =
  | { readonly kind: 'earliest' }
  | { readonly kind: 'time', readonly since: () => number }
  | { readonly kind: 'own', readonly textsOf: (shards: readonly number[]) => Promise<string[]> }

/**
 * Converts a time to a version. The default is now, as in HybridClock.present.
 * @throws FutureVersionError
 */
export type VersionAt = (atMs?: number) => () => number

const EARLIEST: CheckedFrom = { kind: 'earliest' }
const EXPECTED_FROM =
  "'earliest', 'latest', a Date, milliseconds since 1970, the cursor of a batch, a list of " +
  'such cursors, or a function that returns them'
/** A smaller time is before 1973, and is more likely a number of seconds. */
const MIN_TIME_MS = 1e11

/** @throws TypeError, ConfigError, FutureVersionError */
export function checkFrom (from: unknown, versionAt: VersionAt, name = 'from'): CheckedFrom {
  if (from === 'earliest') return EARLIEST
  if (from === 'latest') return { kind: 'time', since: versionAt() }
  if (typeof from === 'number' || from instanceof Date) {
    return { kind: 'time', since: versionAt(timeOf(from, name)) }
  }
  if (typeof from === 'function') {
    const load = from as (shards: readonly number[]) => unknown
    const textsOf = async (shards: readonly number[]): Promise<string[]> =>
      checkTexts(await load([...shards]), `the result of ${name}`, 'a cursor or a list of cursors')
    return { kind: 'own', textsOf }
  }
  const texts = checkTexts(from, name, EXPECTED_FROM)
  return { kind: 'own', textsOf: async () => texts }
}

/** @throws TypeError, ConfigError */
export function checkTexts (given: unknown, name: string, what: string): string[] {
  if (typeof given === 'string' && looksLikeCursor(given)) return [given]
  if (!Array.isArray(given)) {
    const advice = (given ?? null) === null && name.endsWith('from')
      ? '. If no cursor is stored yet, pass []'
      : ''
    throw refusal(given, `${name} must be ${what}, got ${describe(given)}${advice}`)
  }
  return Array.from(given as unknown[], (text, i) => {
    if (typeof text === 'string' && looksLikeCursor(text)) return text
    throw refusal(text, `${name}[${i}] must be the cursor of a batch, got ${describe(text)}`)
  })
}

function refusal (given: unknown, message: string): Error {
  return typeof given === 'string' ? new ConfigError(message) : new TypeError(message)
}

function timeOf (from: Date | number, name: string): number {
  const ms = Number(from)
  if (ms === 0 || (ms >= MIN_TIME_MS && ms < Infinity)) return ms
  throw new ConfigError(
    `${name} must be a time after 1973, in milliseconds (not seconds), got ${describe(from)}`
  )
}
