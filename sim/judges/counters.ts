/**
 * The oracle for counters (SPEC E15, R11). A counter equals the sum of all guaranteed increments
 * plus any subset of the uncertain ones. If none is uncertain, only one value is right.
 */
import { describe, unknownFieldIn, type FieldOp, type FieldOracle } from './field-op.js'

const COUNTER_FIELDS = ['n', 'm']

export const checkCounters: FieldOracle<'counter'> = (fields, { ops, sure }) => {
  for (const field of COUNTER_FIELDS) {
    const increments = ops.filter(({ body }) => body.field === field)
    const problem = checkCounterRange(
      fields[field] ?? 0,
      increments.map(op => ({ op, by: op.body.by, sure: sure.has(op) }))
    )
    if (problem !== null) return `counter ${field} ${problem}`
  }
  return unknownFieldIn(fields, COUNTER_FIELDS)
}

/**
 * Checks a counter with a single writer, which awaits each increment and occasionally deletes the
 * counter. Increments that the delete had seen are gone, and later ones count (SPEC E18). A replica
 * on another node may accept an increment without having seen the delete.
 */
export const checkOwnCounter: FieldOracle<'own'> = (fields, { ops, sure }) => {
  const exact = ops.every(op => op.body.seen && (sure.has(op) || op.outcome === 'unchanged'))
  const counted = exact
    ? ops.slice(
      ops.findLastIndex(({ body, outcome }) => body.resets && outcome !== 'unchanged') + 1
    )
    : ops
  const problem = checkCounterRange(
    fields['n'] ?? 0,
    counted.map(op => ({ op, by: op.body.by, sure: exact && sure.has(op) }))
  )
  return problem === null ? unknownFieldIn(fields, ['n']) : `counter n ${problem}`
}

/** Describes how a counter is outside the range that its increments allow, or returns null. */
export function checkCounterRange (
  value: unknown,
  increments: ReadonlyArray<{ readonly op: FieldOp, readonly by: number, readonly sure: boolean }>
): string | null {
  if (typeof value !== 'number' || !Number.isInteger(value)) return 'is no whole number'
  let least = 0
  let most = 0
  for (const { op, by, sure } of increments) {
    if (op.outcome === 'unchanged') continue
    if (sure || by < 0) least += by
    if (sure || by > 0) most += by
  }
  if (value >= least && value <= most) return null
  const doubtful = increments.filter(({ sure }) => !sure).map(({ op }) => describe(op))
  const certain = increments.filter(({ sure }) => sure).slice(-3).map(({ op }) => describe(op))
  return `is ${value} and must be ${
    least === most ? least : `${least} to ${most}`
  }: ${increments.length} increments, not certain are ${doubtful.slice(-3).join(', ') || 'none'}` +
    (certain.length === 0 ? '' : `; the last certain ones are ${certain.join(', ')}`)
}
