/**
 * Where the index of a wide record files a claim, and where it looks for those that the claim may
 * take something from or lose something to. Of a set that is the element. A counter may have many
 * thousands of batches, and a new one must not be held against each:
 *
 *   batch or ids   is filed under its incarnation, and meets the summaries of that incarnation
 *   summary        is filed under the negated incarnation, and meets these batches and summaries
 *   expiry         is filed under 0, and meets all
 *
 * Copies of an increment find each other by their identity (identity-index.ts).
 */
import { isAggregate, rowsOf } from '../fields/aggregate-claims.js'
import type { Claim } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import { hashOfIdentity } from '../fields/operation-rows.js'

export const EXPIRIES = 0

export function placeOf (claim: Claim): unknown {
  if (isAggregate(claim)) return claim.covers === undefined ? claim.of : -claim.covers.of
  return claim.kind === 'expiry' ? EXPIRIES : kindOf(claim).partOf(claim)
}

/**
 * Undefined stands for all places.
 * @param hasCopies whether the record may have its original, or a copy (blocks/takeover.ts)
 */
export function placesMetBy (claim: Claim, hasCopies: boolean): unknown[] {
  if (!isAggregate(claim)) return [claim.kind === 'expiry' ? undefined : placeOf(claim)]
  const { of } = claim.covers ?? claim
  return claim.covers !== undefined || hasCopies ? [EXPIRIES, -of, of] : [EXPIRIES, -of]
}

export function identityHashesOf (claim: Claim): number[] {
  if (!isAggregate(claim) || claim.identities === 0) return []
  if (claim.identities === 1) return [claim.lastHash]
  return rowsOf(claim).filter(({ identity }) => identity !== 'none').map(hashOfIdentity)
}

/** For how many claims it counts in the size of a record. */
export function weightOfClaim (claim: Claim): number {
  return isAggregate(claim) ? Math.max(1, claim.identities) : 1
}
