/**
 * Sequenced registers: the value with the greatest sequence number of its source is read, whatever
 * the clocks say.
 *
 * A smaller number with a later date stays, hidden behind the greater one, because a reset that is
 * dated between them may still arrive. Compaction ends that (write/compacting.ts).
 *
 * Stores of schema 1 and 10 have the last known reset as the epoch. It counts as the date, so the
 * same resets end those claims as before.
 *
 * A claim without a value, a removal, unsets the field. Only its number tells a late event of its
 * source from a new one, so its compacted tombstone keeps that number (SPEC E31).
 */
import { ownText } from '../base/own-text.js'
import { isCount } from '../checks/decoded-values.js'
import { adoptValue, own } from '../base/adopting.js'
import { describe } from '../checks/plain.js'
import { measuredBytes, checkOneValue, type Value } from '../base/values.js'
import { copyCounts } from './arguments.js'
import { contestBest } from './deciding.js'
import type { ClaimBase, FieldKindCells } from './kind.js'
import { plainRow } from './operation-rows.js'

export interface SequencedClaim extends ClaimBase {
  readonly kind: 'sequenced'
  readonly sequence: number
  readonly value: Value | undefined
}

export interface SequencedKind {
  readonly claim: SequencedClaim
  readonly operation: {
    readonly kind: 'sequenced',
    readonly field: string,
    readonly sequence: number,
    /** Without a value it unsets the field. */
    readonly value?: Value,
    /** Its event time, as a version-time. */
    readonly at?: number
  }
  readonly value: Value
}

export const sequenced: FieldKindCells<SequencedKind> = {
  codes: { sequenced: [5] },
  operations: ['sequenced'],

  meet: (claim, other, isLater) => decide(claim, other, isLater) < 0 ? undefined : claim,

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
      : { ...unset, value: own(checkOneValue(value, field, limits), ownText) }
  },

  make: ({ kind, field, sequence, value, at }, _before, _epoch, origin) =>
    at !== undefined && origin.isPurged(field, { ...plainRow(at, 0), isEvent: true })
      ? []
      : [{ kind, field, epoch: at ?? origin.version, sequence, value }],

  read,

  isMute: ({ value }) => value === undefined,
  staysUntil: () => 0,
  isThere: claims => read(claims) !== undefined,
  partOf: () => undefined,
  nameOf: ({ sequence }) => `${sequence}`,
  sizeOf: ({ value }) => measuredBytes(value ?? null)
}

/**
 * Whether a removal takes the place of a claim, or hides it while both live. Another removal
 * counts: it may have ended a value that lives elsewhere.
 */
export function hides (removal: SequencedClaim, other: SequencedClaim, isLater: boolean): boolean {
  return removal.field === other.field && removal.value === undefined &&
    (removal.sequence > other.sequence || decide(removal, other, isLater) > 0)
}

function decide (a: SequencedClaim, b: SequencedClaim, aIsLater: boolean): number {
  return contestBest(a.sequence - b.sequence, a.epoch - b.epoch, aIsLater)
}

function read (claims: readonly SequencedClaim[]): Value | undefined {
  return winnerOf(claims).value
}

function winnerOf (claims: readonly SequencedClaim[]): SequencedClaim {
  return claims.reduce((best, claim) => claim.sequence > best.sequence ? claim : best)
}

/** The claim that reads as these do, and takes the place of them all. */
export function compacted (claims: readonly SequencedClaim[]): SequencedClaim {
  const epoch = claims.reduce((latest, claim) => Math.max(latest, claim.epoch), 0)
  return { ...winnerOf(claims), epoch }
}
