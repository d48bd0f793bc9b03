/**
 * Narrows down which states of an entry another state must be compared with. An entry that adds 128
 * existing elements may meet 128 entries of the same size. Comparing all pairs would take two
 * million comparisons.
 */
import { groupedBy } from '../base/grouped.js'
import { NO_FIELD_STATES } from '../fields/claims.js'
import type { FieldState } from '../fields/kinds.js'
import { kindOf, type Kind } from '../fields/lookup.js'

/** Up to this many states are scanned without grouping. */
const FEW = 8

interface StatesOfField {
  readonly all: readonly FieldState[]
  /** Undefined if the states are of several kinds. */
  readonly kind: Kind | undefined
  readonly byPart: ReadonlyMap<unknown, readonly FieldState[]>
}

/**
 * Caches the last grouping, because a new entry is merged with many others in turn. Lists of field
 * states are immutable, so their identity is a valid key.
 */
let lastGrouping = { fieldStates: NO_FIELD_STATES, byField: new Map<string, StatesOfField>() }

/** A superset of the states in `among` that share its field, and have its part or another kind. */
export function competitorsOf (fieldState: FieldState, among: readonly FieldState[]): readonly FieldState[] {
  if (among.length <= FEW) return among
  if (lastGrouping.fieldStates !== among) lastGrouping = { fieldStates: among, byField: byFieldOf(among) }
  const ofField = lastGrouping.byField.get(fieldState.field)
  const kind = kindOf(fieldState)
  if (ofField?.kind !== kind) return ofField?.all ?? NO_FIELD_STATES
  return ofField.byPart.get(kind.partOf(fieldState)) ?? NO_FIELD_STATES
}

function byFieldOf (fieldStates: readonly FieldState[]): Map<string, StatesOfField> {
  return new Map([...groupedBy(fieldStates, ({ field }) => field)].map(([field, all]) => {
    const first = kindOf(all[0] as FieldState)
    const kind = all.every(fieldState => kindOf(fieldState) === first) ? first : undefined
    return [field, { all, kind, byPart: groupedBy(all, it => kindOf(it).partOf(it)) }]
  }))
}
