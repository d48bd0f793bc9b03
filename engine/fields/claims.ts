/**
 * Claims: what an entry says about a field that is more than a register (a counter, set, maximum,
 * minimum or a register ordered by the numbers of its source). Like a register, a claim lives until
 * a later one takes its place. How two claims stand to each other depends on their kind: see the
 * cells of each kind (kind.ts) and the registry (kinds.ts).
 *
 * A reset (a delete, a replacement, an unset, or a register written to the field) must end the
 * same claims on every replica. So each claim carries an `epoch`, and a reset ends the claims whose
 * epoch is less than its version. Of a set, the epoch of a claim is its own date. Of other kinds it
 * is the version of the last reset that was known where the claim was made (0 for none): a claim
 * that was made without having seen the reset goes with it. Two claims never end each other for
 * their epochs alone. A writer that has dropped tombstones does not know which reset was the last
 * one, and may give its claims an epoch later than it had to be.
 *
 *   invariants   the live claims of a field have epochs no older than the record's clear and than
 *                the field's register; which claims live depends only on the set of entries
 *                admitted
 */
import type { Claim, FieldKind } from './kinds.js'
import { kindOf, type Kind } from './lookup.js'
import { groupedBy } from '../base/grouped.js'
import type { Value } from '../base/values.js'

export const NO_CLAIMS: readonly Claim[] = Object.freeze([])

/** Whether two claims are about one field, and use it as one kind. */
export function areComparable (a: Claim, b: Claim): boolean {
  return a.field === b.field && (a.kind === b.kind || kindOf(a) === kindOf(b))
}

/**
 * How two claims of different entries stand: 1 when `a` takes the place of `b`, -1 the other way
 * round, 0 when both live. Claims of different kinds both live: writers used the field in different
 * ways by mistake, which is settled where the field is read.
 * @param aIsLater whether the entry of `a` is later than that of `b`
 */
export function contest (a: Claim, b: Claim, aIsLater: boolean): number {
  return areComparable(a, b) ? kindOf(a).decide(a, b, aIsLater) : 0
}

/** Whether a clear of this version, or a register of the field, ends the claim. */
export function isEndedBy (claim: Claim, version: number): boolean {
  return claim.epoch < version
}

/** The outcome of the live claims about one field. */
export interface Claimed {
  readonly kind: FieldKind
  /** Undefined when there is none (left). */
  readonly value: Value | undefined
}

/** The kind and value of each field that live claims are about. */
export function valuesOf (claims: readonly Claim[]): Map<string, Claimed> {
  const values = new Map<string, Claimed>()
  for (const [field, sameField] of groupedBy(claims, claim => claim.field)) {
    const { kind, claims: read } = readAs(sameField)
    values.set(field, { kind: kind.name, value: kind.read(read) })
  }
  return values
}

/** The kind that the claims about one field are read as; undefined where there is no value. */
export function kindThere (claims: readonly Claim[]): FieldKind | undefined {
  if (claims.length === 0) return undefined
  const { kind, claims: read } = readAs(claims)
  return kind.isThere(read) ? kind.name : undefined
}

/**
 * Of the kinds that writers used a field as, the first one in the order of reading that has a
 * value: one that was emptied hides no other. Where none has, the first.
 * @param claims about one field, at least one
 */
function readAs (
  claims: readonly Claim[]
): { readonly kind: Kind, readonly claims: readonly Claim[] } {
  const first = kindOf(claims[0] as Claim)
  if (claims.every(claim => kindOf(claim) === first)) return { kind: first, claims }
  const kinds = [...new Set(claims.map(kindOf))].sort((a, b) => a.rank - b.rank)
    .map(kind => ({ kind, claims: claims.filter(claim => kindOf(claim) === kind) }))
  return kinds.find(({ kind, claims: ofKind }) => kind.isThere(ofKind)) ??
    kinds[0] as typeof kinds[0] & object
}
