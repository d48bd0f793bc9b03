/**
 * The oracle for maxima and minima (SPEC E17). Each reads as a submitted value that is at least as
 * extreme as every guaranteed one.
 */
import { describe, unknownFieldIn, type FieldOracle } from './field-op.js'

const EXTREME_FIELDS = ['max', 'min'] as const

export const checkExtremes: FieldOracle<'bound'> = (fields, { ops, sure }) => {
  for (const field of EXTREME_FIELDS) {
    const better = (a: number, b: number): boolean => field === 'max' ? a > b : a < b
    const shown = fields[field]
    const submitted = ops.filter(({ body, outcome }) =>
      body.field === field && outcome !== 'unchanged'
    )
    if (shown !== undefined && !submitted.some(({ body }) => body.value === shown)) {
      return `${field} is ${JSON.stringify(shown)}, which was never set`
    }
    const missed = submitted.find(op =>
      sure.has(op) && (shown === undefined || better(op.body.value, shown as number))
    )
    if (missed !== undefined) return `${field} lacks ${describe(missed)}`
  }
  return unknownFieldIn(fields, EXTREME_FIELDS)
}
