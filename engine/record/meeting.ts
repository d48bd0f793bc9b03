/** Two entries of one record meet: each loses the names and claims that the other wins. */
import { isEndedBy } from '../fields/claims.js'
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
  const lostByA: Claim[] = []
  const lostByB: Claim[] = []
  for (const theirs of claimsOf(b)) {
    const kind = kindOf(theirs)
    for (const mine of rivalsOf(theirs, claimsOf(a))) {
      if (mine.field !== theirs.field) continue
      if (mine.kind !== theirs.kind && kindOf(mine) !== kind) {
        sinks.onKindConflict(a.key, mine.field)
        continue
      }
      const outcome = kind.decide(mine, theirs, aIsLater)
      if (outcome > 0) lostByB.push(theirs)
      else if (outcome < 0) lostByA.push(mine)
    }
  }
  if (lostByA.length > 0) keepClaims(a, claim => !lostByA.includes(claim))
  if (lostByB.length > 0) keepClaims(b, claim => !lostByB.includes(claim))
}

/** Takes the claims that a clear, or a register of the same field, ends. */
function endClaims (withClaims: Entry, register: Entry, sinks: ConflictSink): void {
  const { version, clears, shape } = register
  keepClaims(withClaims, claim => {
    const meets = shape.has(claim.field)
    if (shape.sets(claim.field)) sinks.onKindConflict(withClaims.key, claim.field)
    return !((clears || meets) && isEndedBy(claim, version))
  })
}

function keepClaims (entry: Entry, keep: (claim: Claim) => boolean): void {
  const { extra } = entry
  if (extra === null) return
  const kept = extra.claims.filter(keep)
  if (kept.length < extra.claims.length) extra.claims = kept
}

/** Takes the names that another entry has won. */
function takeFrom (loser: Entry, won: Shape): void {
  if (loser.shape === won) loser.row = NO_ROW
  else if (won.meets(loser.shape)) loser.row = keepOf(loser.row, name => !won.has(name))
}
