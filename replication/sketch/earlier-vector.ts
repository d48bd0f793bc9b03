/**
 * If exactly one shard differs, symbol 0 reveals the client's digest of it. Usually the client
 * lacks just the last entries of one writer. So the peer tries the state vectors just below its
 * own. The one with that digest is the client's, and its diff can be sent with the first reply.
 */
import { digestOf, EMPTY_VECTOR, type StateVector } from '../../engine/base/state-vector.js'
import type { Limits } from '../../engine/limits.js'
import { valueOfItem, type ItemValue } from '../../engine/sketch/symbols.js'

/**
 * @returns the state vector below `known` that gives the item this value, or null if none was found
 */
export function earlierVectorOf (
  item: number,
  [low, high]: ItemValue,
  known: StateVector,
  { maxGuessedVectorElements }: Limits
): StateVector | null {
  if (low + high === 0) return EMPTY_VECTOR
  const guess = new Map(known)
  const deepest = Math.min(maxGuessedVectorElements / known.size ** 2, MOST_ENTRIES_BEHIND)
  for (let behind = 1; behind <= deepest; behind++) {
    for (const [incarnation, clock] of known) {
      if (clock < behind) continue
      const value = valueOfItem(item, digestOf(guess.set(incarnation, clock - behind)))
      if (value[0] === low && value[1] === high) return guess
      guess.set(incarnation, clock)
    }
  }
  return null
}

/** For a longer diff, a second round trip costs little compared with its entries. */
const MOST_ENTRIES_BEHIND = 16
