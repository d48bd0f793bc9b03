/**
 * Two entries of one record meet: each loses the names and claims that the other wins.
 *
 * The tombstone of an expiry is forgotten in the end, so it cannot stand in for a delete. An entry
 * without an expiry therefore loses only its values to an expiring one. It keeps its clear, and
 * the names as unsets, and so leaves a permanent tombstone (SPEC E28).
 */
import { changeClaims, leftByReset, NO_CLAIMS } from '../fields/claims.js'
import type { Claim } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import { keepOf, NO_ROW } from '../row/row.js'
import { shapeOf } from '../row/shape.js'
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
  else if (!entry.isLaterThan(other)) takeFrom(entry, other)
  else takeFrom(other, entry)
}

/** Whether an entry remains as a tombstone where a later one wins its fields. */
export function outlasts (older: Entry, later: Pick<Entry, 'isExpiring'>): boolean {
  return later.isExpiring && !older.isExpiring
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

function takeFrom (loser: Entry, winner: Entry): void {
  const { clears, shape: won } = winner
  const remains = outlasts(loser, winner)
  if (remains && !loser.clears) unsetValues(loser, name => clears || won.has(name))
  else if (clears) {
    loser.row = NO_ROW
    loser.clears &&= remains
  } else if (loser.shape === won) loser.row = NO_ROW
  else if (won.meets(loser.shape)) loser.row = keepOf(loser.row, name => !won.has(name))
}

/** Turns some values of an entry into unsets. */
export function unsetValues (entry: Entry, isLost: (name: string) => boolean): void {
  const { names, set } = entry.shape
  if (!names.some((name, i) => i < set && isLost(name))) return
  const { shape, bytes } = keepOf(entry.row, name => entry.shape.sets(name) && !isLost(name))
  // Sorted, because replicas lose the values in different orders and must encode the same bytes.
  const unset = names.filter(name => !shape.has(name)).sort()
  entry.row = { shape: shapeOf([...shape.names, ...unset], shape.set), bytes }
  entry.extra ??= { expires: 0, late: 0, claims: NO_CLAIMS }
}
