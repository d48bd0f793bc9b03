/**
 * Where the index of a wide record files a claim, and where it looks for those that the claim may
 * take something from or lose something to. Of a set that is the element. A new batch of a counter
 * must not be held against each of thousands: it looks only for expiries here, and for the rest in
 * identity-index.ts and coverage-index.ts.
 */
import { isAggregate, rowsOf } from '../fields/aggregate-claims.js'
import type { Claim } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import { hashOfIdentity } from '../fields/operation-rows.js'

export const EXPIRIES = 'expiries'
const OPERATIONS = 'operations'

export function placeOf (claim: Claim): unknown {
  if (isAggregate(claim)) return OPERATIONS
  return claim.kind === 'expiry' ? EXPIRIES : kindOf(claim).partOf(claim)
}

/** Undefined stands for all places. */
export function placeMetBy (claim: Claim): unknown {
  if (isAggregate(claim)) return EXPIRIES
  return claim.kind === 'expiry' ? undefined : kindOf(claim).partOf(claim)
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
