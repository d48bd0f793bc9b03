/**
 * Each field state is encoded as [code, field, epoch, ...elements of its kind] (fields/kind.ts).
 */
import { addFieldState } from '../fields/claims.js'
import { isCount, isName } from '../checks/decoded-values.js'
import { NewerReleaseError } from '../errors.js'
import type { FieldStateTuple, Dot } from '../fields/kind.js'
import type { FieldState } from '../fields/kinds.js'
import { fieldStateOfCode, codeOf, kindOf } from '../fields/lookup.js'
import type { Limits } from '../limits.js'

export function tupleOf (fieldState: FieldState): FieldStateTuple {
  return [codeOf(fieldState), fieldState.field, fieldState.epoch, ...kindOf(fieldState).encode(fieldState)]
}

/**
 * Decodes tuples into field states, or returns null if they are invalid.
 * @param original the dot that identifies the states. A counter treats a copy as its original
 * @throws NewerReleaseError for an unknown code
 */
export function readFieldStates (
  tuples: readonly unknown[],
  key: string,
  dot: Dot,
  limits: Limits,
  original = dot
): readonly FieldState[] | null {
  const fieldStates: FieldState[] = []
  for (const tuple of tuples) {
    if (!isTuple(tuple, limits)) return null
    const [code, field] = tuple
    const known = fieldStateOfCode(code)
    if (known === undefined) {
      throw new NewerReleaseError({ incarnation: dot.of, clock: dot.clock, key, field, code })
    }
    const fieldState = known.kind.decode(known.claim, tuple, original, limits)
    if (fieldState === null) return null
    addFieldState(fieldStates, fieldState)
  }
  return fieldStates
}

/** Whether the value has the head that field states have in every release. */
function isTuple (raw: unknown, limits: Limits): raw is FieldStateTuple {
  return Array.isArray(raw) && raw.length >= 4 && isCount(raw[0]) && isName(raw[1], limits) &&
    isCount(raw[2])
}
