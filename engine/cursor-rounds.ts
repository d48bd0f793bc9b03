/**
 * Rounds: the round of a cursor (cursor.ts) shows which records the reader has already received.
 */
import type { StateVector } from './base/state-vector.js'
import type { Round } from './cursor.js'
import { isTombstone } from './garbage/garbage.js'
import type { Entry } from './record/entry.js'

/**
 * Whether an earlier page of the round delivered the record, including the contents of this entry.
 * @param seen where the page begins
 * @param given caches the answers for this page, because a record may have thousands of entries
 */
export function isAlreadyDelivered (
  head: Entry,
  entry: Entry,
  seen: StateVector,
  round: Round,
  given: Map<string, boolean>
): boolean {
  if (head.next === null || isAfterRound(entry, round)) return false
  // a packed record has few entries
  if (head.first !== null) return wasDeliveredInRound(head, seen, round)
  const known = given.get(entry.key) ?? wasDeliveredInRound(head, seen, round)
  given.set(entry.key, known)
  return known
}

/**
 * Whether the reader has passed another entry of the record in this round. Tombstones do not count,
 * because the replica that served that page may have purged them and delivered nothing.
 */
function wasDeliveredInRound (head: Entry, seen: StateVector, { since }: Round): boolean {
  for (let other: Entry | null = head; other !== null; other = other.next) {
    const { incarnation, clock } = other
    if (isTombstone(other)) continue
    if (clock < (seen.get(incarnation) ?? 0) && clock >= (since.get(incarnation) ?? 0)) return true
  }
  return false
}

export function isAfterRound ({ incarnation, clock }: Entry, round: Round | undefined): boolean {
  return round !== undefined && clock >= (round.until.get(incarnation) ?? 0)
}
