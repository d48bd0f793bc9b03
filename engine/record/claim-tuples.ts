/** Claims in encoded entries: [code, field, epoch, ...what its kind adds] each (fields/kind.ts). */
import { addTo } from '../fields/claims.js'
import { isCount, isName } from '../checks/decoded-values.js'
import { NewerReleaseError } from '../errors.js'
import type { ClaimTuple, Dot } from '../fields/kind.js'
import type { Claim } from '../fields/kinds.js'
import { claimOfCode, codeOf, kindOf } from '../fields/lookup.js'
import type { Limits } from '../limits.js'

export function tupleOf (claim: Claim): ClaimTuple {
  return [codeOf(claim), claim.field, claim.epoch, ...kindOf(claim).encode(claim)]
}

/**
 * The claims that tuples stand for, or null when no writer could have made them.
 * @param original the dot that tells the claims: a counter counts a copy as its original
 * @throws NewerReleaseError on a code that is not known here
 */
export function readClaims (
  tuples: readonly unknown[],
  key: string,
  dot: Dot,
  limits: Limits,
  original = dot
): readonly Claim[] | null {
  const claims: Claim[] = []
  for (const tuple of tuples) {
    if (!isTuple(tuple, limits)) return null
    const [code, field] = tuple
    const known = claimOfCode(code)
    if (known === undefined) {
      throw new NewerReleaseError({ incarnation: dot.of, clock: dot.clock, key, field, code })
    }
    const claim = known.kind.decode(known.claim, tuple, original, limits)
    if (claim === null) return null
    addTo(claims, claim)
  }
  return claims
}

/** Whether it begins as every claim of every release does. */
function isTuple (raw: unknown, limits: Limits): raw is ClaimTuple {
  return Array.isArray(raw) && raw.length >= 4 && isCount(raw[0]) && isName(raw[1], limits) &&
    isCount(raw[2])
}
