/**
 * The round of a cursor (cursor.ts) tells a walk over the log (changes.ts) which records its reader
 * was given already.
 */
import type { StateVector } from './base/state-vector.js'
import type { Round } from './cursor.js'
import { isMute } from './garbage/garbage.js'
import type { Entry } from './record/entry.js'

/**
 * Whether the record was given out by an earlier page of the round, with what this entry says.
 * @param seen where the page begins
 * @param given what the page has found out: a record may have thousands of entries, each of which
 *   is met
 */
export function bringsNothing (
  head: Entry,
  entry: Entry,
  seen: StateVector,
  round: Round,
  given: Map<string, boolean>
): boolean {
  if (head.next === null || isAfterRound(entry, round)) return false
  if (head.first !== null) return wasGiven(head, seen, round) // a packed record has few entries
  const known = given.get(entry.key) ?? wasGiven(head, seen, round)
  given.set(entry.key, known)
  return known
}

/**
 * Whether the reader has passed another entry of the record in the round. An entry that only hides
 * others does not tell: the replica that gave the page may have dropped it, and given nothing for
 * it.
 */
function wasGiven (head: Entry, seen: StateVector, { since }: Round): boolean {
  for (let other: Entry | null = head; other !== null; other = other.next) {
    const { incarnation, clock } = other
    if (isMute(other)) continue
    if (clock < (seen.get(incarnation) ?? 0) && clock >= (since.get(incarnation) ?? 0)) return true
  }
  return false
}

export function isAfterRound ({ incarnation, clock }: Entry, round: Round | undefined): boolean {
  return round !== undefined && clock >= (round.until.get(incarnation) ?? 0)
}
