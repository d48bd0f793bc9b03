import type { Where } from '../../engine/query/query.js'
import type { Fields } from '../../engine/base/values.js'

/**
 * Describes the first query condition that a record does not meet, or returns null. It evaluates
 * the few conditions that the workloads use by itself, because the engine's evaluation is under
 * test.
 */
export function unmetCondition (fields: Fields, where: Where): string | null {
  for (const [field, condition] of Object.entries(where)) {
    const value = fields[field]
    if (typeof condition !== 'object' || condition === null) {
      if (value !== condition) return `has ${field} ${JSON.stringify(value)}`
      continue
    }
    if (typeof value !== 'number') return `has ${field} ${JSON.stringify(value)}`
    const { gte = -Infinity, lt = Infinity } = condition
    if (value < Number(gte) || value >= Number(lt)) return `has ${field} ${value}`
  }
  return null
}
