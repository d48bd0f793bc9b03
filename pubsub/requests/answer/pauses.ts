/**
 * The pause of a consumer group (SPEC C30). It is a timestamp on the group's cursor in the first
 * shard of each placement group, so it is replicated and stored with that cursor. An odd value
 * means paused.
 */
import { decodeCursor, startOf } from '../../../engine/cursor.js'
import { GroupPausedError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import type { Clock } from '../../../engine/ports.js'
import type { Replicator } from '../../../replication/replicator.js'
import { greatestTerm } from '../../groups/member-protocol.js'
import type { RequestBody } from '../request-protocol.js'
import { assertHeld, assertReadable } from './held-shards.js'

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
export function assertKeepsPause (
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
