/**
 * Detects that a reader received an older state of a record than before (SPEC C2). Versions show
 * this for registers, but not for typed fields: the greater of two maxima wins even if it was
 * written earlier, and the record then has the older version. Maxima, minima and sequence numbers
 * are compared by value. Counters and sets cannot be checked.
 */
import type { Fields } from '../../engine/base/values.js'
import { contentOf } from './documents.js'
import { kindOfKey } from './field-op.js'

export interface DeliveredState {
  readonly version: number
  readonly fields: Fields
}

/** @returns a description of the value that went back, or null */
export function regressionOf (key: string, before: DeliveredState, now: DeliveredState): string | null {
  switch (kindOfKey(key)) {
    case 'counter':
    case 'events':
    case 'own':
    case 'set':
      return null
    case 'document': {
      const [missing] = contentOf(before.fields).edits.difference(contentOf(now.fields).edits)
      return missing === undefined || key.includes('.deleted.') ? null : `edit ${missing} is gone`
    }
    case 'bound':
      if (Number(now.fields['max'] ?? -Infinity) < Number(before.fields['max'] ?? -Infinity)) {
        return `max ${String(now.fields['max'])} after ${String(before.fields['max'])}`
      }
      return Number(now.fields['min'] ?? Infinity) > Number(before.fields['min'] ?? Infinity)
        ? `min ${String(now.fields['min'])} after ${String(before.fields['min'])}`
        : null
    case 'sequenced':
      return (sequenceOf(now.fields) ?? Infinity) < (sequenceOf(before.fields) ?? -Infinity)
        ? `${String(now.fields['price'])} after ${String(before.fields['price'])}`
        : null
    default:
      return now.version < before.version ? `version ${now.version} after ${before.version}` : null
  }
}

/**
 * Returns undefined if the field was unset, because the sequence number of that patch is not
 * visible.
 */
function sequenceOf ({ price }: Fields): number | undefined {
  return typeof price === 'string' ? Number(price.split(' ')[1]) : undefined
}
