/**
 * Merging two entries of a record: each loses the fields and field states that the other wins.
 *
 * The tombstone of an expiry is eventually forgotten, so it cannot stand in for a delete. An entry
 * without an expiry therefore loses only its values to an expiring one. It keeps its clear flag,
 * and its names as unsets, and so leaves a permanent tombstone (SPEC E28).
 */
import { changeFieldStates, remainderAfterClear, NO_FIELD_STATES } from '../fields/claims.js'
import type { FieldState } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import { filterRow, NO_ROW } from '../row/row.js'
import { shapeOf } from '../row/shape.js'
import { fieldStatesOf } from './crowds.js'
import type { Entry } from './entry.js'
import { competitorsOf } from './rivals.js'

export interface ConflictSink {
  /** Reports that a field was used as more than one kind. Every replica resolves this alike. */
  onKindConflict(key: string, field: string): void
}

/** Removes from each of two entries what the other wins. */
export function mergeEntries (entry: Entry, other: Entry, sinks: ConflictSink): void {
  if (entry.hasFieldStates) {
    if (other.hasFieldStates) mergeFieldStates(entry, other, sinks)
    else endFieldStates(entry, other, sinks)
  } else if (other.hasFieldStates) endFieldStates(other, entry, sinks)
  else if (!entry.isLaterThan(other)) removeOverwritten(entry, other)
  else removeOverwritten(other, entry)
}

/** Whether an entry remains as a tombstone where a later one wins its fields. */
export function outlasts (older: Entry, later: Pick<Entry, 'isExpiring'>): boolean {
  return later.isExpiring && !older.isExpiring
}

function mergeFieldStates (a: Entry, b: Entry, sinks: ConflictSink): void {
  const aIsLater = a.isLaterThan(b)
  let lossesOfA: Losses | undefined
  let lossesOfB: Losses | undefined
  for (const theirs of fieldStatesOf(b)) {
    const kind = kindOf(theirs)
    for (const mine of competitorsOf(theirs, fieldStatesOf(a))) {
      if (mine.field !== theirs.field) continue
      if (mine.kind !== theirs.kind && kindOf(mine) !== kind) {
        if (isVisible(mine) && isVisible(theirs)) sinks.onKindConflict(a.key, mine.field)
        continue
      }
      lossesOfA = recordLoss(lossesOfA, mine, theirs, aIsLater)
      lossesOfB = recordLoss(lossesOfB, theirs, mine, !aIsLater)
    }
  }
  if (lossesOfA !== undefined) updateFieldStates(a, fieldState => lossesOfA.has(fieldState) ? lossesOfA.get(fieldState) : fieldState)
  if (lossesOfB !== undefined) updateFieldStates(b, fieldState => lossesOfB.has(fieldState) ? lossesOfB.get(fieldState) : fieldState)
}

/** Maps each field state that has lost something to what remains of it. */
type Losses = Map<FieldState, FieldState | undefined>

function recordLoss (
  losses: Losses | undefined,
  fieldState: FieldState,
  other: FieldState,
  isLater: boolean
): Losses | undefined {
  const before = losses?.has(fieldState) === true ? losses.get(fieldState) : fieldState
  const rest = before && kindOf(fieldState).meet(before, other, isLater)
  return rest === before ? losses : (losses ?? new Map<FieldState, FieldState | undefined>()).set(fieldState, rest)
}

function isVisible (fieldState: FieldState): boolean {
  return !kindOf(fieldState).isMute(fieldState)
}

/** Removes the field states that a clear, or a register of the same field, ends. */
function endFieldStates (withFieldStates: Entry, register: Entry, sinks: ConflictSink): void {
  const { version, clears, shape } = register
  updateFieldStates(withFieldStates, fieldState => {
    if (shape.sets(fieldState.field) && isVisible(fieldState)) sinks.onKindConflict(withFieldStates.key, fieldState.field)
    return clears || shape.has(fieldState.field) ? remainderAfterClear(fieldState, version) : fieldState
  })
}

function updateFieldStates ({ extra }: Entry, leftOf: (fieldState: FieldState) => FieldState | undefined): void {
  if (extra !== null) extra.fieldStates = changeFieldStates(extra.fieldStates, leftOf)
}

function removeOverwritten (loser: Entry, winner: Entry): void {
  const { clears, shape: won } = winner
  const remains = outlasts(loser, winner)
  if (remains && !loser.clears) unsetValues(loser, name => clears || won.has(name))
  else if (clears) {
    loser.row = NO_ROW
    loser.clears &&= remains
  } else if (loser.shape === won) loser.row = NO_ROW
  else if (won.meets(loser.shape)) loser.row = filterRow(loser.row, name => !won.has(name))
}

/** Turns some values of an entry into unsets. */
export function unsetValues (entry: Entry, isLost: (name: string) => boolean): void {
  const { names, set } = entry.shape
  if (!names.some((name, i) => i < set && isLost(name))) return
  const { shape, bytes } = filterRow(entry.row, name => entry.shape.sets(name) && !isLost(name))
  // Sorted, because replicas lose the values in different orders and must encode the same bytes.
  const unset = names.filter(name => !shape.has(name)).sort()
  entry.row = { shape: shapeOf([...shape.names, ...unset], shape.set), bytes }
  entry.extra ??= { expires: 0, late: 0, fieldStates: NO_FIELD_STATES }
}
