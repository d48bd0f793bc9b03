/**
 * Sequenced registers: the value with the greatest sequence number of its source is read, whatever
 * the clocks say.
 *
 * A claim without a value, a removal, unsets the field. Only its number tells a late event of its
 * source from a new one, so its compacted tombstone keeps that number (SPEC E31).
 */
import { ownText } from '../base/own-text.js'
import { isCount } from '../checks/decoded-values.js'
import { adoptValue, own } from '../base/adopting.js'
import { describe } from '../checks/plain.js'
import { measuredBytes, checkOneValue, type Value } from '../base/values.js'
import { contestBest } from './deciding.js'
import type { ClaimBase, FieldKindCells } from './kind.js'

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
    readonly value?: Value
  }
  readonly value: Value
}

export const sequenced: FieldKindCells<SequencedKind> = {
  isDated: false,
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

  check: (kind, field, { sequence, value }, limits) => {
    if (!isCount(sequence)) {
      throw new TypeError(
        `the sequence number of field ${field} must be an integer from 0 up, got ${
          describe(sequence)
        }`
      )
    }
    return value === undefined
      ? { kind, field, sequence }
      : { kind, field, sequence, value: own(checkOneValue(value, field, limits), ownText) }
  },

  make: ({ kind, field, sequence, value }, _, epoch) => [{ kind, field, epoch, sequence, value }],

  read,

  isMute: ({ value }) => value === undefined,
  staysUntil: () => 0,
  isThere: claims => read(claims) !== undefined,
  partOf: () => undefined,
  nameOf: () => '',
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
  return claims.reduce((best, claim) => claim.sequence > best.sequence ? claim : best).value
}
