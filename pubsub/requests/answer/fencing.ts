/**
 * Fencing refuses the polls and commits of a member that has lost a slice (SPEC C25).
 *
 * The latest term of a slice is kept on the group's cursor in the slice's first shard. It is
 * therefore stored, replicated, moved and split with the cursors, and terms never decrease,
 * whatever the clock of a later coordinator says. Delivery tokens rely on that (SPEC C38).
 */
import { comparePositions, decodeCursor, startOf, type Cursor } from '../../../engine/cursor.js'
import type { Limits } from '../../../engine/limits.js'
import { unrelatedAncestry, withMember } from '../../../engine/cursor-ancestry.js'
import type { Clock } from '../../../engine/ports.js'
import type { Replicator } from '../../../replication/replicator.js'
import { greatestTerm, type SliceTerm } from '../../groups/member-protocol.js'
import type { RequestBody } from '../request-protocol.js'
import { assertHeld } from './held-shards.js'

export interface MemberRequest {
  readonly consumerGroup?: string | undefined
  readonly terms?: readonly SliceTerm[] | undefined
}

export interface Fence {
  /** The term under which the member holds the shard. */
  readonly termOf: (shard: number) => number
  /** The later term because of which the shard is refused, if there is one. */
  readonly laterTerm: (shard: number) => number | undefined
}

/**
 * Records the terms of a request.
 * @param shards the shards that the request is about
 * @returns undefined if the request is not from a member
 * @throws UnavailableError, LimitError, ValueError
 */
export function recordTerms (
  replicator: Replicator,
  { consumerGroup, terms }: MemberRequest,
  shards: ReadonlyArray<readonly [shard: number, ...unknown[]]>,
  clock: Clock
): Fence | undefined {
  if (consumerGroup === undefined || terms === undefined) return undefined
  const { topology, shards: { cursors }, writes } = replicator
  const greatest = greatestTerm(clock)
  const claimed = new Map(terms.filter(([, term]) => term <= greatest))
  const later = new Map<number, number>()
  for (const slice of new Set(shards.map(([shard]) => topology.sliceOf(shard)))) {
    const [term, [shard = -1]] = [claimed.get(slice) ?? 0, topology.shardsOfSlice(slice)]
    assertHeld(replicator, shard)
    const standing = cursors.standing(shard, consumerGroup) ?? startOf(shard)
    const { latestTerm = 0 } = standing
    if (term < latestTerm) later.set(slice, latestTerm)
    else if (term > latestTerm) {
      writes.commitCursor(shard, consumerGroup, { ...standing, latestTerm: term })
    }
  }
  return {
    termOf: shard => claimed.get(topology.sliceOf(shard)) ?? 0,
    laterTerm: shard => later.get(topology.sliceOf(shard))
  }
}

/**
 * Records the terms that a member announces to all replicas before it reads. A slice without a
 * cursor has had no earlier member, and must stay without one until `from` has been applied.
 */
export function recordAnnouncedTerms (
  replicator: Replicator,
  request: MemberRequest,
  clock: Clock
): void {
  const { topology, held, shards: { cursors } } = replicator
  const { consumerGroup = '', terms = [] } = request
  const known = terms.flatMap(([slice]): Array<[number]> => {
    const [shard] = topology.includesSlice(slice) ? topology.shardsOfSlice(slice) : []
    if (shard === undefined) return []
    const group = topology.groupOf(shard)
    const isHere = held.has(group) && !held.isParting(group) && cursors.isRead(group)
    return isHere && cursors.standing(shard, consumerGroup) !== undefined ? [[shard]] : []
  })
  recordTerms(replicator, request, known, clock)
}

/**
 * The term and ancestry to store on a cursor with which a member of this term replaces `before`.
 */
export function termsAfter (
  { incarnation, shards }: Replicator,
  before: Cursor | undefined,
  { shard, readDependency }: Cursor,
  term: number
): Pick<Cursor, 'term' | 'ancestry'> {
  if (term > (before?.term ?? 0)) {
    const ancestry = before?.ancestry === undefined || shards.hasSeen(shard, readDependency)
      ? withMember(before?.ancestry, incarnation, term)
      : unrelatedAncestry(before.ancestry, term)
    return { term, ancestry }
  }
  if (before?.term === undefined) return {}
  return { term: before.term, ...before.ancestry && { ancestry: before.ancestry } }
}

/**
 * Puts a member's term on each committed cursor that its poll starts from. Its first commit would
 * be too late: it may die after a delivery, or a partition may end before it has anything to
 * commit. A cursor without a term, as after a reset, gets one only with a commit.
 */
export function noteNewMember (
  replicator: Replicator,
  { consumerGroup = '', shards }: RequestBody<'poll'>,
  fence: Fence,
  limits: Limits
): void {
  for (const [shard, bytes] of shards) {
    const standing = replicator.shards.cursors.standing(shard, consumerGroup)
    const term = fence.termOf(shard)
    if (standing?.term === undefined || standing.term >= term || bytes === null) continue
    const own = decodeCursor(bytes, shard, limits)
    if (comparePositions(own, standing) !== 0) continue
    const ancestry = withMember(standing.ancestry, replicator.incarnation, term)
    replicator.writes.commitCursor(shard, consumerGroup, { ...standing, term, ancestry })
  }
}
