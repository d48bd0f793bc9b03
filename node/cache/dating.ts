/** The options of a call that decide the dates of its write, and the checks on them. */
import { LimitError } from '../../engine/errors.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import type { Write } from '../../engine/write/write.js'
import { describe } from '../../engine/checks/plain.js'

export interface Dating {
  readonly at?: Date | number | undefined
  readonly ttlMs?: number | undefined
  readonly ifForgotten?: IfForgotten | undefined
}

export const IF_FORGOTTEN = ['refuse', 'take'] as const
export type IfForgotten = typeof IF_FORGOTTEN[number]

/** @throws TypeError when it is given, and none of its words */
export function assertIfForgotten (given: IfForgotten | undefined): void {
  if (given === undefined || IF_FORGOTTEN.includes(given)) return
  throw new TypeError(`ifForgotten must be 'refuse' or 'take', got ${describe(given)}`)
}

/**
 * @param from the version-time it is counted from
 * @returns the version-time of its end
 * @throws TypeError, LimitError on a time that cannot be
 */
export function expiryOf (from: number, ttlMs: number): number {
  if (typeof ttlMs !== 'number' || !Number.isFinite(ttlMs) || ttlMs <= 0) {
    throw new TypeError(`ttlMs must be a number of milliseconds above 0, got ${describe(ttlMs)}`)
  }
  const expires = from + Math.ceil(ttlMs * VERSION_UNITS_PER_MS)
  if (!Number.isSafeInteger(expires)) {
    throw new LimitError(`ttlMs ${ttlMs} ends after the year 2255; leave it out for never`)
  }
  return expires
}

export function expiring (write: Write, expires: number | undefined): Write {
  return expires === undefined ? write : { ...write, expires }
}
