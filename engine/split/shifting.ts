/**
 * Shifting incarnation ids, so that a shard can be merged with its sibling without their dots
 * colliding (SPEC R60). Every replica adds the same number, and so arrives at the same dots.
 *
 * Ids are drawn from 2^32, so a shifted id collides no more often than two random ones. Their order
 * is preserved, which matters because it breaks ties between writes with equal timestamps. The
 * field states of an entry take their dots from the entry when it is decoded.
 */
import { FIRST_WRITER_SUMMARY, type StateVector } from '../base/state-vector.js'
import { isAggregate, isImported } from '../fields/aggregate-claims.js'
import type { FieldState } from '../fields/kinds.js'
import { writerSummaryOf, joinWriterSummaries, membersOf } from '../garbage/eras.js'
import type { HorizonBounds } from '../garbage/floor.js'
import { cloneEntry, type Entry } from '../record/entry.js'

export function shiftedId (id: number, shift: number): number {
  return id >= FIRST_WRITER_SUMMARY ? id + shift : (id - 1 + shift) % (FIRST_WRITER_SUMMARY - 1) + 1
}

export function shiftedVector (vector: StateVector, shift: number): StateVector {
  return shift === 0 ? vector : new Map([...vector].map(([id, end]) => [shiftedId(id, shift), end]))
}

/**
 * Prepares an entry for a shifted run, by shifting the incarnations that copies and summaries refer
 * to.
 */
export function shiftedEntry (entry: Entry, shift: number): Entry {
  if (shift === 0 || (entry.copied === null && !entry.hasFieldStates)) return entry
  const twin = cloneEntry(entry)
  const { copied, extra } = twin
  if (copied !== null) twin.copied = { ...copied, of: shiftedId(copied.of, shift) }
  if (extra !== null) extra.fieldStates = extra.fieldStates.map(fieldState => shiftedFieldState(fieldState, shift))
  return twin
}

/** An imported summary names no incarnation of this shard. */
function shiftedFieldState (fieldState: FieldState, shift: number): FieldState {
  if (!isAggregate(fieldState) || fieldState.covers === undefined || isImported(fieldState)) return fieldState
  return { ...fieldState, covers: { ...fieldState.covers, of: shiftedId(fieldState.covers.of, shift) } }
}

/**
 * The id of a writer summary is a hash of its members, which not every replica remembers. So the id
 * is simply shifted. If the members are remembered, an additional writer summary lists their
 * shifted ids.
 */
export function shiftedHorizon<F extends HorizonBounds> (horizon: F, shift: number): F {
  if (shift === 0) return horizon
  const summaries = horizon.eras.map(writerSummary => writerSummaryOf(shiftedVector(membersOf([writerSummary]), shift)))
  const below = new Map(shiftedVector(horizon.below, shift))
  for (const { id, height } of summaries) below.set(id, height)
  // The join sorts them.
  return { ...horizon, below, eras: joinWriterSummaries(summaries, summaries) }
}
