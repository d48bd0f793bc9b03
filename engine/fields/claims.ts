/**
 * Claims: what an entry says about a field that is more than a register (a counter, set, maximum,
 * minimum or a register ordered by the numbers of its source). Like a register, a claim lives until
 * a later one takes its place. How two claims stand to each other depends on their kind: see the
 * cells of each kind (kind.ts) and the registry (kinds.ts).
 *
 * A reset (a delete, a replacement, an unset, or a register written to the field) must end the
 * same claims on every replica. So each claim carries an `epoch`, and a reset ends what has an
 * epoch less than its version. That is the date of the operation. Two claims never end each other
 * for their epochs alone.
 *
 *   invariants   the live claims of a field have epochs no older than the record's clear and than
 *                the field's register; which claims live depends only on the set of entries
 *                admitted
 */
import { afterReset, isAggregate, joined, within } from './aggregate-claims.js'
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
 * What is left of a claim once it has met another. Claims of different kinds both live: writers
 * used the field in different ways by mistake, which is settled where the field is read.
 * @param isLater whether the entry of `claim` is later than that of `other`
 */
export function leftBy (claim: Claim, other: Claim, isLater: boolean): Claim | undefined {
  return areComparable(claim, other) ? kindOf(claim).meet(claim, other, isLater) : claim
}

/** Whether a clear of this version, or a register of the field, ends the claim or a part of it. */
export function isEndedBy (claim: Claim, version: number): boolean {
  return claim.epoch < version && (!isAggregate(claim) || claim.value !== undefined)
}

/** What such a reset leaves of the claim. */
export function leftByReset (claim: Claim, version: number): Claim | undefined {
  if (isAggregate(claim)) return afterReset(claim, version)
  return claim.epoch < version ? undefined : claim
}

/** As much of a claim as another replica, or another copy of its entry, has too. */
export function leftWithin (claim: Claim, same: Claim | undefined): Claim | undefined {
  if (same === undefined) return undefined
  return isAggregate(claim) && isAggregate(same) ? within(claim, same) : claim
}

/** @returns the same list where nothing changes */
export function changeClaims (
  claims: readonly Claim[],
  change: (claim: Claim) => Claim | undefined
): readonly Claim[] {
  let left: Claim[] | undefined
  claims.forEach((claim, i) => {
    const rest = change(claim)
    if (rest !== claim) left ??= claims.slice(0, i)
    if (rest !== undefined) left?.push(rest)
  })
  return left ?? claims
}

/** Adds a claim to those of one entry, which has one batch for each field. */
export function addTo (claims: Claim[], claim: Claim): void {
  if (isAggregate(claim) && claim.covers === undefined) {
    for (const [i, other] of claims.entries()) {
      if (!isAggregate(other) || other.form !== claim.form || !areComparable(claim, other)) continue
      claims[i] = joined(other, claim)
      return
    }
  }
  claims.push(claim)
}

/** When the first operation in these claims expires; Infinity for never. */
export function nextExpiryIn (claims: readonly Claim[]): number {
  let next = Infinity
  for (const claim of claims) if (isAggregate(claim)) next = Math.min(next, claim.nextExpiry)
  return next
}

/** The outcome of the live claims about one field. */
export interface Claimed {
  readonly kind: FieldKind
  /** Undefined when there is none (left). */
  readonly value: Value | undefined
}

/** The kind and value of each field that live claims are about. */
export function valuesOf (claims: readonly Claim[], now = 0): Map<string, Claimed> {
  const values = new Map<string, Claimed>()
  for (const [field, sameField] of groupedBy(claims, claim => claim.field)) {
    const { kind, claims: read } = readAs(sameField, now)
    values.set(field, { kind: kind.name, value: kind.read(read, now) })
  }
  return values
}

/** The kind that the claims about one field are read as; undefined where there is no value. */
export function kindThere (claims: readonly Claim[], now: number): FieldKind | undefined {
  if (claims.length === 0) return undefined
  const { kind, claims: read } = readAs(claims, now)
  return kind.isThere(read, now) ? kind.name : undefined
}

/**
 * Of the kinds that writers used a field as, the first one in the order of reading that has a
 * value: one that was emptied hides no other. Where none has, the first.
 * @param claims about one field, at least one
 */
function readAs (
  claims: readonly Claim[],
  now: number
): { readonly kind: Kind, readonly claims: readonly Claim[] } {
  const first = kindOf(claims[0] as Claim)
  if (claims.every(claim => kindOf(claim) === first)) return { kind: first, claims }
  const kinds = [...new Set(claims.map(kindOf))].sort((a, b) => a.rank - b.rank)
    .map(kind => ({ kind, claims: claims.filter(claim => kindOf(claim) === kind) }))
  return kinds.find(({ kind, claims: ofKind }) => kind.isThere(ofKind, now)) ??
    kinds[0] as typeof kinds[0] & object
}
