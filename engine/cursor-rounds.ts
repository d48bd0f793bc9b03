/**
 * The round of a cursor (cursor.ts) tells a walk over the log (changes.ts) which records its reader
 * was given already, and which have changed since it last looked at the end.
 */
import { hash32 } from './base/hash.js'
import type { StateVector } from './base/state-vector.js'
import type { Round } from './cursor.js'
import { isMute } from './garbage/garbage.js'
import type { Entry } from './record/entry.js'
import type { Shard } from './shard.js'

/**
 * Some of the records that changed after `looked`, at most `limit`. They are taken from another
 * place each time: of records that are written in one order again and again each has its chance.
 */
export function latestIn (
  { log, index, stateVector }: Shard,
  seen: StateVector,
  looked: StateVector,
  limit: number
): Set<Entry> {
  const heads = new Set<Entry>()
  const grown = [...stateVector]
    .map(([incarnation, end]) => ({
      incarnation,
      from: Math.max(looked.get(incarnation) ?? 0, seen.get(incarnation) ?? 0),
      end
    }))
    .filter(({ from, end }) => end > from)
  for (const [i, { incarnation, from, end }] of grown.entries()) {
    const enough = Math.ceil(limit * (i + 1) / grown.length)
    let first = end
    log.eachLive(incarnation, from, ({ clock }) => {
      first = clock
      return false
    })
    if (first === end) continue
    log.eachLive(incarnation, first + hash32(`${end}`) % (end - first), entry => {
      if (heads.size >= enough) return false
      heads.add(index.get(entry.key) as Entry)
      return true
    })
  }
  return heads
}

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
