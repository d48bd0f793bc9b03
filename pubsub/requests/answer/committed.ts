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
import type { Asked, ReadReply } from '../request-protocol.js'
import { inheritedCursors } from '../../../engine/split/inherited-cursors.js'
import { isPromised } from '../../../engine/checks/plain.js'

/**
 * The committed cursors that are here. An old one would let the consumer be shown older records
 * than its group has committed, so only a proven holder tells them (SPEC C8). To see that a
 * consumer group exists, old ones will do where nothing better can come soon.
 * @throws UnavailableError when another holder has to be asked, or this one later; LimitError for
 *   a consumer that starts, where a shard has no room for its group
 */
export function committedCursors (
  replicator: Replicator,
  { consumerGroup, groups, from = 0, mayBeOld = false, isStart: starts }: Asked<'cursors'>,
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
    if (starts === true) shards.cursors.assertRoom(shard, consumerGroup)
    return shards.cursors.standing(shard, consumerGroup) !== undefined
  })
  function* told (): Generator<[number, Uint8Array], void> {
    for (const shard of found.slice(from)) {
      const standing = shards.cursors.standing(shard, consumerGroup) as Cursor
      yield [shard, encodeCursor(withoutReplicaState(standing))]
    }
  }
  const page = asManyAsFit(told(), limits)
  return afterStarts(replicator, consumerGroup, page, page)
}

/** @throws UnavailableError when another holder has to be asked, or this one later */
export function consumerGroupsIn (
  replicator: Replicator,
  { group }: Asked<'groups'>
): ReadReply<'groups'> {
  assertReadable(replicator, replicator.topology.shardsOf(group)[0] ?? -1)
  // Parents would count as shards, also where their heirs have the mark of a forgotten group.
  finish(replicator.shards.cursors.inheriting(group))
  const uses = [...replicator.shards.cursors.usesOf(group)]
  return uses.map(([name, { shards, usedAt }]) => [name, shards, usedAt])
}

/**
 * The cursor of a parent is committed for each of its heirs (SPEC R64). Where it does not count
 * for one of them, that is told of the parent: its reader may not know the heirs yet.
 */
export function commitOfAny (
  replicator: Replicator,
  request: Asked<'commit'>,
  limits: Limits,
  fence?: Fence
): ReadReply<'commit'> | Promise<ReadReply<'commit'>> {
  const { topology } = replicator
  const parents = new Set(
    request.cursors.map(([shard]) => shard).filter(it => topology.isParent(it))
  )
  if (parents.size === 0) return commitCursors(replicator, request, limits, fence)
  const cursors = inheritedCursors(request.cursors, topology, limits)
  const asAsked = (others: ReadReply<'commit'>): ReadReply<'commit'> => [
    ...new Map(
      others.toSorted((a, b) => a[1] - b[1]).flatMap(([heir, ...rest]) => {
        const asked = topology.ancestorsOf(heir).filter(it => parents.has(it))
        return (asked.length === 0 ? [heir] : asked)
          .map((shard): [number, typeof others[number]] => [shard, [shard, ...rest]])
      })
    ).values()
  ]
  const others = commitCursors(replicator, { ...request, cursors }, limits, fence)
  return isPromised(others) ? others.then(asAsked) : asAsked(others)
}

/**
 * A new start is taken from any member. Its program may have forgotten records that another member
 * has written, and only that start has them read again (SPEC C16). So a member that has lost the
 * shard is told that a start which stands already does not count: it commits a later one.
 */
export function commitCursors (
  replicator: Replicator,
  request: Asked<'commit'>,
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
    else if (isSpent || !counts(cursor, standing)) {
      others.push([shard, standing.generation, 'superseded'])
    }
  }
  return afterStarts(replicator, consumerGroup, cursors, others)
}

/**
 * Any answer about a new start waits for the store (SPEC C11). A program forgets the shard next,
 * and the cursor from before would be back after a kill. The mark of a forgotten group is a start.
 */
function afterStarts<T> (
  { shards, writes }: Replicator,
  consumerGroup: string,
  cursors: ReadReply<'cursors'>,
  answer: T
): T | Promise<T> {
  const tellsOfStart = cursors.some(([shard]) => {
    const standing = shards.cursors.standing(shard, consumerGroup)
    return standing !== undefined && standing.generation > 0 && isStart(standing)
  })
  const stored = tellsOfStart ? writes.startsStored() : undefined
  return stored?.then(() => answer) ?? answer
}

/** Whether a commit had its effect. A start has it only where it took the place of the cursor. */
function counts (cursor: Cursor, standing: Cursor): boolean {
  return standing.generation === cursor.generation && (!isStart(cursor) || isStart(standing))
}
