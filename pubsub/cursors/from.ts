/** The option `from` of a consumer: where it begins (SPEC C22, C23). */
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { looksLikeCursor } from './cursor-text.js'

/** Any text, without swallowing the words beside it in an editor's list. */
type AnyText = string & Record<never, never>

export type From = 'earliest' | 'latest' | Date | number | AnyText | readonly string[]

export type CheckedFrom =
  | { readonly kind: 'earliest' }
  | { readonly kind: 'time', readonly version: number }
  | { readonly kind: 'own', readonly texts: readonly string[] }

/** The version of a time, or of a write that is made now. @throws FutureVersionError */
export type VersionAt = (atMs?: number) => number

const EARLIEST: CheckedFrom = { kind: 'earliest' }
const WHAT = "'earliest', 'latest', a Date, milliseconds since 1970, a cursor of a batch, or a " +
  'list of such cursors'
/** Less is before 1973, and more probably a number of seconds. */
const LEAST_MS = 1e11

/** @throws TypeError, ConfigError, FutureVersionError */
export function checkFrom (from: unknown, versionAt: VersionAt): CheckedFrom {
  if (from === undefined || from === 'earliest') return EARLIEST
  if (from === 'latest') return { kind: 'time', version: versionAt() }
  if (typeof from === 'number' || from instanceof Date) {
    return { kind: 'time', version: versionAt(timeOf(from)) }
  }
  if (typeof from === 'string') {
    if (looksLikeCursor(from)) return { kind: 'own', texts: [from] }
    throw new ConfigError(`from must be ${WHAT}, got ${describe(from)}`)
  }
  if (!Array.isArray(from)) {
    const advice = from === null ? '; before the first cursor is stored, give []' : ''
    throw new TypeError(`from must be ${WHAT}, got ${describe(from)}${advice}`)
  }
  const texts = Array.from(from as unknown[], (text, i) => {
    if (typeof text === 'string' && looksLikeCursor(text)) return text
    const Refusal = typeof text === 'string' ? ConfigError : TypeError
    throw new Refusal(`from[${i}] must be a cursor of a batch, got ${describe(text)}`)
  })
  return { kind: 'own', texts }
}

function timeOf (from: Date | number): number {
  const ms = Number(from)
  if (ms === 0 || (ms >= LEAST_MS && ms < Infinity)) return ms
  throw new ConfigError(
    `from must be a time since 1973, in milliseconds and not in seconds, got ${describe(from)}`
  )
}
