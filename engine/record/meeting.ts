/** Two entries of one record meet: each loses the names and claims that the other wins. */
import { changeClaims, leftByReset } from '../fields/claims.js'
import type { Claim } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import { keepOf, NO_ROW } from '../row/row.js'
import type { Shape } from '../row/shape.js'
import { claimsOf } from './crowds.js'
import type { Entry } from './entry.js'
import { rivalsOf } from './rivals.js'

export interface ConflictSink {
  /** A field was used as more than one kind. Every replica gives up the same use. */
  onKindConflict(key: string, field: string): void
}

/** Takes from each of two entries what the other wins. */
export function meetEntries (entry: Entry, other: Entry, sinks: ConflictSink): void {
  if (entry.hasClaims) {
    if (other.hasClaims) meetClaims(entry, other, sinks)
    else endClaims(entry, other, sinks)
  } else if (other.hasClaims) endClaims(other, entry, sinks)
  else if (!entry.isLaterThan(other)) takeFrom(entry, other.shape)
  else if (entry.clears) {
    other.row = NO_ROW
    other.clears = false
  } else takeFrom(other, entry.shape)
}

function meetClaims (a: Entry, b: Entry, sinks: ConflictSink): void {
  const aIsLater = a.isLaterThan(b)
  let ofA: Losses | undefined
  let ofB: Losses | undefined
  for (const theirs of claimsOf(b)) {
    const kind = kindOf(theirs)
    for (const mine of rivalsOf(theirs, claimsOf(a))) {
      if (mine.field !== theirs.field) continue
      if (mine.kind !== theirs.kind && kindOf(mine) !== kind) {
        if (shows(mine) && shows(theirs)) sinks.onKindConflict(a.key, mine.field)
        continue
      }
      ofA = lose(ofA, mine, theirs, aIsLater)
      ofB = lose(ofB, theirs, mine, !aIsLater)
    }
  }
  if (ofA !== undefined) change(a, claim => ofA.has(claim) ? ofA.get(claim) : claim)
  if (ofB !== undefined) change(b, claim => ofB.has(claim) ? ofB.get(claim) : claim)
}

/** What is left of the claims that have lost something. */
type Losses = Map<Claim, Claim | undefined>

function lose (
  losses: Losses | undefined,
  claim: Claim,
  other: Claim,
  isLater: boolean
): Losses | undefined {
  const before = losses?.has(claim) === true ? losses.get(claim) : claim
  const rest = before && kindOf(claim).meet(before, other, isLater)
  return rest === before ? losses : (losses ?? new Map<Claim, Claim | undefined>()).set(claim, rest)
}

function shows (claim: Claim): boolean {
  return !kindOf(claim).isMute(claim)
}

/** Takes the claims that a clear, or a register of the same field, ends. */
function endClaims (withClaims: Entry, register: Entry, sinks: ConflictSink): void {
  const { version, clears, shape } = register
  change(withClaims, claim => {
    if (shape.sets(claim.field) && shows(claim)) sinks.onKindConflict(withClaims.key, claim.field)
    return clears || shape.has(claim.field) ? leftByReset(claim, version) : claim
  })
}

function change ({ extra }: Entry, leftOf: (claim: Claim) => Claim | undefined): void {
  if (extra !== null) extra.claims = changeClaims(extra.claims, leftOf)
}

/** Takes the names that another entry has won. */
function takeFrom (loser: Entry, won: Shape): void {
  if (loser.shape === won) loser.row = NO_ROW
  else if (won.meets(loser.shape)) loser.row = keepOf(loser.row, name => !won.has(name))
}
