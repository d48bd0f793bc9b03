/**
 * Values that arrive from a peer or from disk. They were validated when they were written, so the
 * check here only rejects data that no writer could have produced.
 */
import type { Limits } from '../limits.js'
import { isPlainObject } from '../checks/plain.js'
import type { Value } from './values.js'

/** Returns a frozen copy of a decoded value, or undefined if no writer could have sent it. */
export function adoptValue (value: unknown, limits: Limits): Value | undefined {
  return value !== undefined && isValue(value, 0, limits) ? frozenCopy(value as Value) : undefined
}

/**
 * Returns a frozen deep copy. Byte arrays are copied too.
 * @param describeConcern transforms each string value. Default: strings are unchanged
 */
export function frozenCopy (value: Value, textOf?: (text: string) => string): Value {
  if (typeof value === 'string') return textOf === undefined ? value : textOf(value)
  if (typeof value !== 'object' || value === null) return value
  if (value instanceof Uint8Array) return Uint8Array.from(value)
  if (Array.isArray(value)) {
    return Object.freeze((value as readonly Value[]).map(item => frozenCopy(item, textOf)))
  }
  return Object.freeze(
    Object.fromEntries(Object.entries(value).map(([name, item]) => [name, frozenCopy(item, textOf)]))
  )
}

function isValue (value: unknown, depth: number, limits: Limits): boolean {
  switch (typeof value) {
    case 'string':
    case 'boolean':
      return true
    case 'number':
      // Writers send 0 for -0, which would not read back the same everywhere.
      return Number.isFinite(value) && !Object.is(value, -0)
    case 'object':
      break
    default:
      return false
  }
  if (value === null || value instanceof Uint8Array) return true
  if (depth >= limits.maxValueDepth) return false
  if (Array.isArray(value)) return value.every(item => isValue(item, depth + 1, limits))
  return isPlainObject(value) &&
    Object.keys(value).every(name => isValue(value[name], depth + 1, limits))
}
