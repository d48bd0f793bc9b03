/**
 * Ancestry: which group members a committed cursor descends from (SPEC C38).
 *
 * During a partition, a member may deliver an old state of a key under a higher term than the one
 * under which the other side delivered the new state. In that case neither cursor can be kept. The
 * terms alone do not reveal it, because an ordinary old cursor has a lower term too. So the cursor
 * records, like a version vector, the last term under which a member took it over from each
 * replica.
 */
import { join, type StateVector } from './base/state-vector.js'

/** More replicas than this seldom serve a shard during one partition. */
const MAX_REPLICAS = 6

/** The id of an unknown replica. It is larger than any incarnation. */
const UNKNOWN_REPLICA = 2 ** 32

export interface Ancestry {
  /** Terms below this one are not tracked, and count as ancestors. */
  readonly since: number
  /** The last term, by the incarnation of the replica. */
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

/**
 * The ancestry of a member that read on the other side of a partition, and so descends from no
 * member on this side.
 */
export function unrelatedAncestry ({ since }: Ancestry, term: number): Ancestry {
  return { since, terms: new Map([[UNKNOWN_REPLICA, term]]) }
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

/** Whether `later` does not descend from the last member of `earlier`. */
export function hasBypassed (later: Ancestry, earlier: Ancestry): boolean {
  const last = Math.max(0, ...earlier.terms.values())
  if (last < later.since || later.terms.values().some(term => term === last)) return false
  return !earlier.terms.entries().some(([replica, term]) =>
    term === last && (later.terms.get(replica) ?? 0) >= term
  )
}
