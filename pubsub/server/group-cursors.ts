/**
 * The replica's side of a consumer group. It returns and accepts committed cursors, and keeps the
 * fencing terms and the pause on those cursors.
 */
import { isThenable } from '../../engine/checks/arguments.js'
import { comparePositions, decodeCursor, encodeCursor, isStart, mayLackDeletes, startOf,
  unrelatedAncestry, withMember, withoutReplicaState, type Cursor } from '../../engine/cursor.js'
import { GroupPausedError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { inheritEncodedCursors } from '../../engine/split.js'
import { finish } from '../../engine/time-slices.js'
import type { Replicator } from '../../replication/replicator.js'
import { asManyAsFit } from '../../replication/transport/envelope.js'
import { greatestTerm, type SliceTerm } from '../protocol/membership.js'
import type { ReadReply, RequestBody } from '../protocol/requests.js'
import { assertHeld, assertReadable } from './shard-checks.js'

/*
 * Fencing refuses the polls and commits of a member that has lost a slice (SPEC C25).
 *
 * The latest term of a slice is kept on the group's cursor in the slice's first shard. It is
 * therefore stored, replicated, moved and split with the cursors, and terms never decrease,
 * whatever the clock of a later coordinator says. Delivery tokens rely on that (SPEC C38).
 */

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
    const isHere = held.has(group) && !held.isAboutToDrop(group) && cursors.isRead(group)
    return isHere && cursors.standing(shard, consumerGroup) !== undefined ? [[shard]] : []
  })
  recordTerms(replicator, request, known, clock)
}

/**
 * The term and ancestry to store on a cursor with which a member of this term replaces `before`.
 */
function termsAfter (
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

/*
 * The pause of a consumer group (SPEC C30). It is a timestamp on the group's cursor in the first
 * shard of each placement group, so it is replicated and stored with that cursor. An odd value
 * means paused.
 */

function pauseShardOf ({ topology }: Replicator, group: number): number {
  return topology.shardsOf(group)[0] ?? -1
}

function pauseTimeOf (replicator: Replicator, group: number, consumerGroup: string): number {
  const cursor = replicator.shards.cursors.standing(pauseShardOf(replicator, group), consumerGroup)
  return cursor?.switchedAt ?? 0
}

function isPausedIn (replicator: Replicator, group: number, consumerGroup: string): boolean {
  return pauseTimeOf(replicator, group, consumerGroup) % 2 === 1
}

/**
 * Any reader may commit, but only an administrator may end a pause (SPEC N5). The marker of a
 * forgotten group would end it, and so would a generation at or above the timestamp of the pause.
 * @throws GroupPausedError, before any cursor is committed; UnavailableError, CursorError
 */
function assertKeepsPause (
  replicator: Replicator,
  { consumerGroup, cursors, mayEndPause }: RequestBody<'commit'>,
  limits: Limits
): void {
  if (mayEndPause === true) return
  for (const [shard, bytes] of cursors) {
    assertHeld(replicator, shard)
    const group = replicator.topology.groupOf(shard)
    if (!isPausedIn(replicator, group, consumerGroup)) continue
    const { isForgotten, generation } = decodeCursor(bytes, shard, limits)
    if (isForgotten === true) throw new GroupPausedError(consumerGroup, false)
    const isLater = generation >= pauseTimeOf(replicator, group, consumerGroup)
    if (isLater && shard === pauseShardOf(replicator, group)) {
      throw new GroupPausedError(consumerGroup)
    }
  }
}

/** @throws GroupPausedError */
export function assertUnpaused (
  replicator: Replicator,
  { consumerGroup, shards }: Pick<RequestBody<'poll'>, 'consumerGroup' | 'shards'>
): void {
  if (consumerGroup === undefined) return
  for (const group of new Set(shards.map(([shard]) => replicator.topology.groupOf(shard)))) {
    if (isPausedIn(replicator, group, consumerGroup)) throw new GroupPausedError(consumerGroup)
  }
}

/** @throws UnavailableError if the client must ask another replica or retry */
export function isGroupPaused (
  replicator: Replicator,
  { group, consumerGroup }: RequestBody<'paused'>
): boolean {
  assertReadable(replicator, pauseShardOf(replicator, group))
  return isPausedIn(replicator, group, consumerGroup)
}

/**
 * Pauses or resumes the group. Like a new start, this waits for the store.
 * @throws UnavailableError, LimitError
 */
export async function setGroupPaused (
  replicator: Replicator,
  { group, consumerGroup, isPaused, version }: RequestBody<'pause'>,
  clock: Clock
): Promise<null> {
  const shard = pauseShardOf(replicator, group)
  assertReadable(replicator, shard)
  const standing = replicator.shards.cursors.standing(shard, consumerGroup) ?? startOf(shard)
  const { isForgotten: _, isExpired: _expired, ...cursor } = standing
  const capped = Math.min(version, greatestTerm(clock))
  const least = Math.max(capped, (cursor.switchedAt ?? 0) + 1, cursor.generation + 1)
  const switchedAt = least + Number(least % 2 !== Number(isPaused))
  replicator.writes.commitCursor(shard, consumerGroup, { ...cursor, switchedAt })
  await replicator.writes.startsStored()
  return null
}

/**
 * Returns the committed cursors on this node. A stale cursor could show the consumer older records
 * than its group has committed, so only an in-sync replica answers (SPEC C8). To check that a group
 * exists, stale cursors are enough if no replica can be in sync soon.
 * @throws UnavailableError if the client must ask another replica or retry; LimitError if a
 *   consumer starts and a shard has no capacity for its group
 */
export function committedCursors (
  replicator: Replicator,
  { consumerGroup, groups, from = 0, mayBeOld = false, isStart: starts }: RequestBody<'cursors'>,
  limits: Limits
): ReadReply<'cursors'> | Promise<ReadReply<'cursors'>> {
  const { shards, held, topology } = replicator
  for (const group of groups) {
    const [shard] = topology.shardsOf(group)
    if (shard === undefined) continue
    if (mayBeOld && held.waitsEverywhere(group)) assertHeld(replicator, shard)
    else assertReadable(replicator, shard)
  }
  const found = groups.flatMap(group => topology.shardsOf(group)).filter(shard => {
    if (starts === true) shards.cursors.assertCapacity(shard, consumerGroup)
    return shards.cursors.standing(shard, consumerGroup) !== undefined
  })
  function* encoded (): Generator<[number, Uint8Array], void> {
    for (const shard of found.slice(from)) {
      const standing = shards.cursors.standing(shard, consumerGroup) as Cursor
      yield [shard, encodeCursor(withoutReplicaState(standing))]
    }
  }
  const page = asManyAsFit(encoded(), limits)
  return afterStartsStored(replicator, consumerGroup, page, page)
}

/** @throws UnavailableError if the client must ask another replica or retry */
export function consumerGroupsIn (
  replicator: Replicator,
  { group }: RequestBody<'groups'>
): ReadReply<'groups'> {
  assertReadable(replicator, replicator.topology.shardsOf(group)[0] ?? -1)
  // Finish passing cursors on to child shards first. Otherwise parents would count as shards, even
  // if the group was forgotten in their children.
  finish(replicator.shards.cursors.inheriting(group))
  const uses = [...replicator.shards.cursors.usesOf(group)]
  return uses.map(([name, { shards, usedAt }]) => [name, shards, usedAt])
}

/**
 * Commits cursors that may belong to parent shards. A parent's cursor is committed for each of its
 * children (SPEC R64). A rejection is reported under the parent's number, because the reader may
 * not know the children yet.
 */
export function commitAcrossSplits (
  replicator: Replicator,
  request: RequestBody<'commit'>,
  limits: Limits,
  fence?: Fence
): ReadReply<'commit'> | Promise<ReadReply<'commit'>> {
  const { topology } = replicator
  const parents = new Set(
    request.cursors.map(([shard]) => shard).filter(it => topology.isParent(it))
  )
  if (parents.size === 0) return commitCursors(replicator, request, limits, fence)
  const cursors = inheritEncodedCursors(request.cursors, topology, limits)
  const asAsked = (others: ReadReply<'commit'>): ReadReply<'commit'> => [
    ...new Map(
      others.toSorted((a, b) => a[1] - b[1]).flatMap(([child, ...rest]) => {
        const asked = topology.ancestorsOf(child).filter(it => parents.has(it))
        return (asked.length === 0 ? [child] : asked)
          .map((shard): [number, typeof others[number]] => [shard, [shard, ...rest]])
      })
    ).values()
  ]
  const others = commitCursors(replicator, { ...request, cursors }, limits, fence)
  return isThenable(others) ? others.then(asAsked) : asAsked(others)
}

/**
 * A start cursor is accepted from any member, even a fenced one. Its program may have dropped
 * records that another member has written, and only a new start makes the group read them again
 * (SPEC C16). If a fenced member commits a start in the generation that is already stored, it is
 * reported as superseded, so that the member commits a later one.
 */
export function commitCursors (
  replicator: Replicator,
  request: RequestBody<'commit'>,
  limits: Limits,
  fence?: Fence
): ReadReply<'commit'> | Promise<ReadReply<'commit'>> {
  assertKeepsPause(replicator, request, limits)
  const [{ consumerGroup, cursors }, { cursors: committed }] = [request, replicator.shards]
  const others: ReadReply<'commit'> = []
  for (const [shard, bytes] of cursors) {
    assertHeld(replicator, shard)
    const cursor = withoutReplicaState(decodeCursor(bytes, shard, limits))
    const fencedBy = isStart(cursor) ? undefined : fence?.laterTerm(shard)
    if (fencedBy !== undefined) {
      others.push([shard, fencedBy, 'fenced'])
      continue
    }
    const before = committed.standing(shard, consumerGroup)
    const isSpent = cursor.generation > 0 && fence?.laterTerm(shard) !== undefined &&
      before?.generation === cursor.generation
    // A commit that is not from a member, such as a reset, competes by its position alone.
    const terms = isStart(cursor)
      ? {}
      : termsAfter(replicator, before, cursor, fence?.termOf(shard) ?? 0)
    replicator.writes.commitCursor(shard, consumerGroup, { ...cursor, ...terms })
    const standing = committed.standing(shard, consumerGroup)
    if (standing === undefined) continue
    if (mayLackDeletes(standing)) others.push([shard, standing.generation, 'lacks-deletes'])
    else if (isSpent || !tookEffect(cursor, standing)) {
      others.push([shard, standing.generation, 'superseded'])
    }
  }
  return afterStartsStored(replicator, consumerGroup, cursors, others)
}

/**
 * Delays any reply that involves a new start until that start is stored (SPEC C11). The program
 * drops its copy of the shard next, and a crash would bring the old cursor back. The marker of a
 * forgotten group counts as a start.
 */
function afterStartsStored<T> (
  { shards, writes }: Replicator,
  consumerGroup: string,
  cursors: ReadReply<'cursors'>,
  answer: T
): T | Promise<T> {
  const involvesStart = cursors.some(([shard]) => {
    const standing = shards.cursors.standing(shard, consumerGroup)
    return standing !== undefined && standing.generation > 0 && isStart(standing)
  })
  const stored = involvesStart ? writes.startsStored() : undefined
  return stored?.then(() => answer) ?? answer
}

/** Whether a commit took effect. A start did only if it replaced the stored cursor. */
function tookEffect (cursor: Cursor, standing: Cursor): boolean {
  return standing.generation === cursor.generation && (!isStart(cursor) || isStart(standing))
}
