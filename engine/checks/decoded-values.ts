/** Type guards for the decoded parts of untrusted messages and stored blobs. */
import type { Limits } from '../limits.js'

/** A finite number other than -0, which would be read back as 0. */
export function isNumber (value: unknown): value is number {
  return typeof value === 'number' && Number.isFinite(value) && !Object.is(value, -0)
}

/** A non-negative safe integer. */
export function isCount (value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

/** An incarnation id: a non-zero 32-bit number. */
export function isIncarnation (value: unknown): value is number {
  return isCount(value) && value > 0 && value <= 0xffffffff
}

/** A valid field name. */
export function isName (value: unknown, limits: Limits): value is string {
  return typeof value === 'string' && value.length > 0 &&
    value.length <= limits.maxFieldNameBytes && value !== '__proto__'
}
