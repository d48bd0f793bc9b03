/** Answers consumers with what their group has committed, and takes what it commits. */
import { decodeCursor, encodeCursor, isStart, mayLackDeletes, withoutReplicaState,
  type Cursor } from '../../../engine/cursor.js'
import type { Limits } from '../../../engine/limits.js'
import { finish } from '../../../engine/steps.js'
import type { Replicator } from '../../../replication/replicator.js'
import { asManyAsFit } from '../../../replication/messages/shard-lists.js'
import { termsAfter, type Fence } from './fencing.js'
import { assertHeld, assertReadable } from './held-shards.js'
import { assertKeepsPause } from './pauses.js'
import type { RequestBody, ReadReply } from '../request-protocol.js'
import { inheritEncodedCursors } from '../../../engine/split/inherited-cursors.js'
import { isThenable } from '../../../engine/checks/plain.js'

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
