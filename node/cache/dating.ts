/** Event times and expiry. */
import { LimitError, ValueError } from '../../engine/errors.js'
import { VERSION_UNITS_PER_MS, type HybridClock } from '../../engine/base/hlc.js'
import type { Write } from '../../engine/write/write.js'
import { describe } from '../../engine/checks/plain.js'

export interface WriteTimeOptions {
  readonly at?: Date | number | undefined
  readonly ttlMs?: number | undefined
  readonly ifForgotten?: IfForgotten | undefined
}

export const IF_FORGOTTEN = ['refuse', 'take'] as const
export type IfForgotten = typeof IF_FORGOTTEN[number]

/** @throws TypeError if it is set to an invalid value */
export function assertIfForgotten (given: IfForgotten | undefined): void {
  if (given === undefined || IF_FORGOTTEN.includes(given)) return
  throw new TypeError(`ifForgotten must be 'refuse' or 'take', got ${describe(given)}`)
}

/**
 * Seconds since 1970 have ten digits from 2001 to 2286. As milliseconds these are January 12 to
 * April 26 of 1970. Smaller numbers stay usable: programs and tests count events with them.
 */
const SECONDS = { from: 1e9, below: 1e10 }

/**
 * Converts the event time of a write to a version.
 * @throws ValueError if it looks like seconds; the errors of HybridClock.versionAt
 */
export function eventVersion (clock: HybridClock, at: Date | number): number {
  const version = clock.versionAt(at)
  const ms = Number(at)
  if (ms < SECONDS.from || ms >= SECONDS.below) return version
  throw new ValueError(
    `at is ${ms} ms since 1970 (${new Date(ms).toISOString()}), so the write would lose to ` +
      `every recent one. If the number is in seconds (${new Date(ms * 1000).toISOString()}), ` +
      'multiply it by 1000'
  )
}

/**
 * @param from the start of the time to live, as a version
 * @returns the expiry time, as a version
 * @throws TypeError, LimitError for an invalid time to live
 */
export function expiryOf (from: number, ttlMs: number): number {
  if (typeof ttlMs !== 'number' || !Number.isFinite(ttlMs) || ttlMs <= 0) {
    throw new TypeError(`ttlMs must be a number of milliseconds above 0, got ${describe(ttlMs)}`)
  }
  const expires = from + Math.ceil(ttlMs * VERSION_UNITS_PER_MS)
  if (!Number.isSafeInteger(expires)) {
    throw new LimitError(
      `ttlMs ${ttlMs} would expire after the year 2255. Leave it out for fields that never ` +
        'expire'
    )
  }
  return expires
}

export function withExpiry (write: Write, expires: number | undefined): Write {
  return expires === undefined ? write : { ...write, expires }
}
