/**
 * Where one shard differs, symbol 0 tells the asker's digest of it. As a rule the asker lacks the
 * last entries of one writer. So the peer tries the state vectors just below its own: the one with
 * that digest is the asker's, and its diff can go with the first answer.
 */
import { digestOf, EMPTY_VECTOR, type StateVector } from '../../engine/base/state-vector.js'
import type { Limits } from '../../engine/limits.js'
import { valueOfItem, type ItemValue } from '../../engine/sketch/symbols.js'

/** @returns the vector below `known` that gives the item this value; null where none was found */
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

/** The entries of a longer diff outweigh a second trip. */
const MOST_ENTRIES_BEHIND = 16
