/**
 * The index keys of field states: under which key a state is filed, and under which key it finds
 * the states that it must be merged with. For a set, both are the element. A new counter batch must
 * not be compared with thousands of others, so here it finds only expiries. IdentityIndex and
 * CoverageIndex find the rest.
 */
import { isAggregate, rowsOf } from '../fields/aggregate-claims.js'
import type { FieldState } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import { hashOfIdentity } from '../fields/operation-rows.js'

export const EXPIRIES = 'expiries'
const OPERATIONS = 'operations'

export function indexKeyOf (fieldState: FieldState): unknown {
  if (isAggregate(fieldState)) return OPERATIONS
  return fieldState.kind === 'expiry' ? EXPIRIES : kindOf(fieldState).partOf(fieldState)
}

/** Returns undefined to mean all keys. */
export function searchKeyOf (fieldState: FieldState): unknown {
  if (isAggregate(fieldState)) return EXPIRIES
  return fieldState.kind === 'expiry' ? undefined : kindOf(fieldState).partOf(fieldState)
}

export function identityHashesOf (fieldState: FieldState): number[] {
  if (!isAggregate(fieldState) || fieldState.identities === 0) return []
  if (fieldState.identities === 1) return [fieldState.lastHash]
  return rowsOf(fieldState).filter(({ identity }) => identity !== 'none').map(hashOfIdentity)
}

/** How much a field state counts towards the size of a record. */
export function weightOfFieldState (fieldState: FieldState): number {
  return isAggregate(fieldState) ? Math.max(1, fieldState.identities) : 1
}
