/**
 * The field kind `sequenced`: a register in which the greatest sequence number from the source
 * wins, regardless of timestamps.
 *
 * A value with a smaller number and a later timestamp stays, hidden behind the winner, because a
 * field clear with a timestamp between the two may still arrive. Compaction removes it
 * (engine/write/operation-compaction.ts).
 *
 * In stores of schema 1 and 10, the epoch is the last known field clear. It is used as the
 * timestamp, so the same field clears end those states as before.
 *
 * A state without a value is a removal, which unsets the field. Only its sequence number
 * distinguishes a late event from a new one, so its compacted tombstone keeps that number (SPEC
 * E31).
 */
import { detachedText } from '../base/bytes.js'
import { isCount } from '../checks/decoded-values.js'
import { adoptValue, frozenCopy, measuredBytes, checkOneValue, type Value } from '../base/values.js'
import { describe } from '../checks/arguments.js'
import { copyCounts, decideWinner, type FieldStateBase, type FieldKindDefinition } from './kind.js'
import { plainRow } from './operation-rows.js'

export interface SequencedState extends FieldStateBase {
  readonly kind: 'sequenced'
  readonly sequence: number
  readonly value: Value | undefined
}

export interface SequencedKind {
  readonly claim: SequencedState
  readonly operation: {
    readonly kind: 'sequenced',
    readonly field: string,
    readonly sequence: number,
    /** If this is absent, the operation unsets the field. */
    readonly value?: Value,
    /** The event time, in microseconds. */
    readonly at?: number
  }
  readonly value: Value
}

export const sequenced: FieldKindDefinition<SequencedKind> = {
  codes: { sequenced: [5] },
  operations: ['sequenced'],

  meet: (fieldState, other, isLater) =>
    decide(fieldState, other, isLater) < 0 ? undefined : fieldState,

  encode: ({ sequence, value }) => value === undefined ? [sequence] : [sequence, value],

  decode: (kind, tuple, _, limits) => {
    const [, field, epoch, sequence, raw] = tuple
    if (tuple.length > 5 || !isCount(sequence)) return null
    const value = tuple.length === 4 ? undefined : adoptValue(raw, limits)
    return value === undefined && tuple.length === 5
      ? null
      : { kind, field, epoch, sequence, value }
  },

  check: (kind, field, raw, limits) => {
    const { sequence, value } = raw
    if (!isCount(sequence)) {
      throw new TypeError(
        `the sequence number of field ${field} must be an integer from 0 up, got ${
          describe(sequence)
        }`
      )
    }
    const unset = copyCounts(raw, ['at'], { kind, field, sequence })
    return value === undefined
      ? unset
      : { ...unset, value: frozenCopy(checkOneValue(value, field, limits), detachedText) }
  },

  make: ({ kind, field, sequence, value, at }, _before, _epoch, origin) =>
    at !== undefined && origin.isPurged(field, { ...plainRow(at, 0), isEvent: true })
      ? []
      : [{ kind, field, epoch: at ?? origin.version, sequence, value }],

  read,

  onlyHides: ({ value }) => value === undefined,
  staysUntil: () => 0,
  isThere: fieldStates => read(fieldStates) !== undefined,
  partOf: () => undefined,
  nameOf: ({ sequence }) => `${sequence}`,
  sizeOf: ({ value }) => measuredBytes(value ?? null)
}

/**
 * Whether a removal supersedes a state, or hides it while both stay live. The other state may be a
 * removal too, because that may have ended a value that is still live on another replica.
 */
export function hides (removal: SequencedState, other: SequencedState, isLater: boolean): boolean {
  return removal.field === other.field && removal.value === undefined &&
    (removal.sequence > other.sequence || decide(removal, other, isLater) > 0)
}

function decide (a: SequencedState, b: SequencedState, aIsLater: boolean): number {
  return decideWinner(a.sequence - b.sequence, a.epoch - b.epoch, aIsLater)
}

function read (fieldStates: readonly SequencedState[]): Value | undefined {
  return winnerOf(fieldStates).value
}

function winnerOf (fieldStates: readonly SequencedState[]): SequencedState {
  return fieldStates.reduce((best, fieldState) =>
    fieldState.sequence > best.sequence ? fieldState : best
  )
}

/** Returns one state that has the same value as these and supersedes them all. */
export function compacted (fieldStates: readonly SequencedState[]): SequencedState {
  const epoch = fieldStates.reduce((latest, fieldState) => Math.max(latest, fieldState.epoch), 0)
  return { ...winnerOf(fieldStates), epoch }
}
