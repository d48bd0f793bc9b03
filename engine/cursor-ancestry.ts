/**
 * Which members a committed cursor descends from (SPEC C38).
 *
 * In a partition, a member may deliver an old state of a key under a higher term than the one under
 * which the other side delivered the new state. Neither cursor may stand then. The terms alone do
 * not show that case, because an ordinary old cursor has a lower term too. So each replica notes
 * the last term under which a member took the cursor over from it, as in a version vector.
 */
import { join, type StateVector } from './base/state-vector.js'

/** More replicas than these seldom serve a shard within one partition. */
const MAX_REPLICAS = 6

/** Stands for a replica that is not known. No incarnation is as large. */
const ELSEWHERE = 2 ** 32

export interface Ancestry {
  /** Nothing is known of terms below this one, and they count as ancestors. */
  readonly since: number
  /** By the incarnation of a replica, the last term. */
  readonly terms: StateVector
}

export function withMember (
  earlier: Ancestry | undefined,
  replica: number,
  term: number
): Ancestry {
  return joinAncestries(earlier, {
    since: earlier?.since ?? term,
    terms: new Map([[replica, term]])
  })
}

/** For a member that has read on the other side of a partition, and descends from nobody here. */
export function fromElsewhere ({ since }: Ancestry, term: number): Ancestry {
  return { since, terms: new Map([[ELSEWHERE, term]]) }
}

/** Commutative, associative and idempotent. */
export function joinAncestries (a: Ancestry | undefined, b: Ancestry): Ancestry {
  if (a === undefined || a === b) return b
  const terms = join(a.terms, b.terms)
  const dropped = terms.size > MAX_REPLICAS
    ? [...terms.values()].sort((x, y) => y - x)[MAX_REPLICAS] as number
    : -1
  const since = Math.max(a.since, b.since, dropped + 1)
  for (const [replica, term] of terms) if (term < since) terms.delete(replica)
  return { since, terms }
}

/** Whether `later` does not go on from the work of the last member of `earlier`. */
export function hasBypassed (later: Ancestry, earlier: Ancestry): boolean {
  const last = Math.max(0, ...earlier.terms.values())
  if (last < later.since || later.terms.values().some(term => term === last)) return false
  return !earlier.terms.entries().some(([replica, term]) =>
    term === last && (later.terms.get(replica) ?? 0) >= term
  )
}
