/**
 * Values that arrive from a peer or from disk. They were checked where they were written, by the
 * rules of values.ts; here bytes that no writer could have sent are told from the others. A value
 * is adopted without a copy where it can be: it was decoded a moment ago, and has no other owner.
 */
import type { Limits } from '../limits.js'
import { isPlainObject } from '../checks/plain.js'
import type { Value } from './values.js'

/**
 * One value that arrived from a peer or from disk, or undefined when no writer could have sent it.
 */
export function adoptValue (value: unknown, limits: Limits): Value | undefined {
  return value !== undefined && isValue(value, 0, limits) ? own(value as Value) : undefined
}

/**
 * A frozen copy, with bytes of its own.
 * @param textOf makes the texts of the copy. Default: they stay as they are
 */
export function own (value: Value, textOf?: (text: string) => string): Value {
  if (typeof value === 'string') return textOf === undefined ? value : textOf(value)
  if (typeof value !== 'object' || value === null) return value
  if (value instanceof Uint8Array) return Uint8Array.from(value)
  if (Array.isArray(value)) {
    return Object.freeze((value as readonly Value[]).map(item => own(item, textOf)))
  }
  return Object.freeze(
    Object.fromEntries(Object.entries(value).map(([name, item]) => [name, own(item, textOf)]))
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
