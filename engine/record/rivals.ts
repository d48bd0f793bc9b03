/**
 * Which claims of an entry another claim has to be held against. An entry that adds 128 known
 * elements may meet 128 entries of as many: each pair of claims would be two million comparisons.
 */
import { groupedBy } from '../base/grouped.js'
import { NO_CLAIMS } from '../fields/claims.js'
import type { Claim } from '../fields/kinds.js'
import { kindOf, type Kind } from '../fields/lookup.js'

/** So many are compared one by one. */
const FEW = 8

interface FieldClaims {
  readonly all: readonly Claim[]
  /** Undefined where they are of several. */
  readonly kind: Kind | undefined
  readonly byPart: ReadonlyMap<unknown, readonly Claim[]>
}

/** A new entry meets one other after the other. A list of claims is replaced, and never changed. */
let last = { claims: NO_CLAIMS, byField: new Map<string, FieldClaims>() }

/** Those of `among` that are about the same part as the claim, or of another kind; at least. */
export function rivalsOf (claim: Claim, among: readonly Claim[]): readonly Claim[] {
  if (among.length <= FEW) return among
  if (last.claims !== among) last = { claims: among, byField: byFieldOf(among) }
  const ofField = last.byField.get(claim.field)
  const kind = kindOf(claim)
  if (ofField?.kind !== kind) return ofField?.all ?? NO_CLAIMS
  return ofField.byPart.get(kind.partOf(claim)) ?? NO_CLAIMS
}

function byFieldOf (claims: readonly Claim[]): Map<string, FieldClaims> {
  return new Map([...groupedBy(claims, ({ field }) => field)].map(([field, all]) => {
    const first = kindOf(all[0] as Claim)
    const kind = all.every(claim => kindOf(claim) === first) ? first : undefined
    return [field, { all, kind, byPart: groupedBy(all, it => kindOf(it).partOf(it)) }]
  }))
}
