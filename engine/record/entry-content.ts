/** The fields and claims that entries still win, noted before a merge takes more from them. */
import type { Claim } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import { claimsOf } from './crowds.js'
import type { Entry } from './entry.js'

export interface EntryContent {
  readonly fields: ReadonlySet<string>
  /** Those of the fields that are not unset. */
  readonly values: ReadonlySet<string>
  /** By nameOfClaim. */
  readonly claims: ReadonlyMap<string, Claim>
}

export function contentOf (entries: readonly Entry[]): EntryContent {
  return {
    fields: new Set(entries.flatMap(({ shape }) => shape.names)),
    values: new Set(entries.flatMap(({ shape }) => shape.names.slice(0, shape.set))),
    claims: new Map(entries.flatMap(claimsOf).map(claim => [nameOfClaim(claim), claim]))
  }
}

/** Tells the claims of one entry apart. */
export function nameOfClaim (claim: Claim): string {
  return JSON.stringify([claim.kind, claim.field, kindOf(claim).nameOf(claim)])
}
