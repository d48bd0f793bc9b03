/**
 * The rules that apply to the states of all field kinds.
 *
 * A field state is what an entry stores about a field that is not a plain register. Like a
 * register, it lives until a later one supersedes it. How two states merge depends on their kind.
 *
 * A field clear is a delete, a replacement, an unset, or a register written to the field. It must
 * end the same states on every replica. Each state therefore carries an `epoch`, the timestamp of
 * its operation, and a field clear ends the states whose epoch is less than its version. Two states
 * never end each other because of their epochs alone.
 *
 * Invariants:
 * - No live state of a field has an epoch older than the record's clear or the field's register.
 * - Which states are live depends only on the set of admitted entries.
 */
import { afterFieldClear, isAggregate, joinAggregates, intersectAggregates } from './aggregate-claims.js'
import type { FieldState, FieldKind } from './kinds.js'
import { kindOf, type Kind } from './lookup.js'
import { groupedBy } from '../base/grouped.js'
import type { Value } from '../base/values.js'

export const NO_FIELD_STATES: readonly FieldState[] = Object.freeze([])

/** Whether two field states belong to the same field and the same kind. */
export function areComparable (a: FieldState, b: FieldState): boolean {
  return a.field === b.field && (a.kind === b.kind || kindOf(a) === kindOf(b))
}

/**
 * What remains of a field state after merging with another. States of different kinds both survive.
 * They arise if writers use a field inconsistently, and the conflict is resolved on read.
 * @param isLater whether the entry of `fieldState` is later than that of `other`
 */
export function remainderAfterMerge (fieldState: FieldState, other: FieldState, isLater: boolean): FieldState | undefined {
  return areComparable(fieldState, other) ? kindOf(fieldState).meet(fieldState, other, isLater) : fieldState
}

/** Whether a field clear with this version ends all or part of the field state. */
export function isEndedBy (fieldState: FieldState, version: number): boolean {
  return fieldState.epoch < version && (!isAggregate(fieldState) || fieldState.value !== undefined)
}

/** What remains of the field state after a field clear with this version. */
export function remainderAfterClear (fieldState: FieldState, version: number): FieldState | undefined {
  if (isAggregate(fieldState)) return afterFieldClear(fieldState, version)
  return fieldState.epoch < version ? undefined : fieldState
}

/** The part of a field state that another replica, or another copy of its entry, has too. */
export function intersectFieldStates (fieldState: FieldState, same: FieldState | undefined): FieldState | undefined {
  if (same === undefined) return undefined
  return isAggregate(fieldState) && isAggregate(same) ? intersectAggregates(fieldState, same) : fieldState
}

/** Maps the states, and drops those mapped to undefined. @returns the same list if none changes */
export function changeFieldStates (
  fieldStates: readonly FieldState[],
  change: (fieldState: FieldState) => FieldState | undefined
): readonly FieldState[] {
  let left: FieldState[] | undefined
  fieldStates.forEach((fieldState, i) => {
    const rest = change(fieldState)
    if (rest !== fieldState) left ??= fieldStates.slice(0, i)
    if (rest !== undefined) left?.push(rest)
  })
  return left ?? fieldStates
}

/**
 * Adds a field state to those of an entry. An entry has one batch per field, so batches are joined.
 */
export function addFieldState (fieldStates: FieldState[], fieldState: FieldState): void {
  if (isAggregate(fieldState) && fieldState.covers === undefined) {
    for (const [i, other] of fieldStates.entries()) {
      if (!isAggregate(other) || other.form !== fieldState.form || !areComparable(fieldState, other)) continue
      fieldStates[i] = joinAggregates(other, fieldState)
      return
    }
  }
  fieldStates.push(fieldState)
}

/** The earliest expiry of an operation in these field states, or Infinity. */
export function nextExpiryIn (fieldStates: readonly FieldState[]): number {
  let next = Infinity
  for (const fieldState of fieldStates) if (isAggregate(fieldState)) next = Math.min(next, fieldState.nextExpiry)
  return next
}

/** The result of reading the live states of one field. */
export interface FieldValue {
  readonly kind: FieldKind
  /** Undefined if the field has no value. */
  readonly value: Value | undefined
}

/** The kind and value of each field that these live states belong to. */
export function valuesOf (fieldStates: readonly FieldState[], now = 0): Map<string, FieldValue> {
  const values = new Map<string, FieldValue>()
  for (const [field, sameField] of groupedBy(fieldStates, fieldState => fieldState.field)) {
    const { kind, fieldStates: read } = readAs(sameField, now)
    values.set(field, { kind: kind.name, value: kind.read(read, now) })
  }
  return values
}

/** The kind as which the states of one field are read, or undefined if the field has no value. */
export function visibleKindOf (fieldStates: readonly FieldState[], now: number): FieldKind | undefined {
  if (fieldStates.length === 0) return undefined
  const { kind, fieldStates: read } = readAs(fieldStates, now)
  return kind.isThere(read, now) ? kind.name : undefined
}

/**
 * Picks the kind to read if writers used a field as several kinds. It is the first kind in registry
 * order that has a value, so an emptied kind hides no other. If none has a value, it is the first.
 * @param fieldStates at least one state, all of the same field
 */
function readAs (
  fieldStates: readonly FieldState[],
  now: number
): { readonly kind: Kind, readonly fieldStates: readonly FieldState[] } {
  const first = kindOf(fieldStates[0] as FieldState)
  if (fieldStates.every(fieldState => kindOf(fieldState) === first)) return { kind: first, fieldStates }
  const kinds = [...new Set(fieldStates.map(kindOf))].sort((a, b) => a.rank - b.rank)
    .map(kind => ({ kind, fieldStates: fieldStates.filter(fieldState => kindOf(fieldState) === kind) }))
  return kinds.find(({ kind, fieldStates: ofKind }) => kind.isThere(ofKind, now)) ??
    kinds[0] as typeof kinds[0] & object
}
