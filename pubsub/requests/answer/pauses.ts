/**
 * The pause of a consumer group, at a holder (SPEC C30). It is a switch on the group's cursor in
 * the first shard of each placement group, so it replicates and rests as that does.
 */
import { decodeCursor, startOf } from '../../../engine/cursor.js'
import { GroupPausedError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import type { Clock } from '../../../engine/ports.js'
import type { Replicator } from '../../../replication/replicator.js'
import { greatestTerm } from '../../groups/member-protocol.js'
import type { Asked } from '../request-protocol.js'
import { assertHeld, assertReadable } from './held-shards.js'

function shardOfSwitch ({ topology }: Replicator, group: number): number {
  return topology.shardsOf(group)[0] ?? -1
}

function switchOf (replicator: Replicator, group: number, consumerGroup: string): number {
  const cursor = replicator.shards.cursors.standing(shardOfSwitch(replicator, group), consumerGroup)
  return cursor?.switchedAt ?? 0
}

function isPausedIn (replicator: Replicator, group: number, consumerGroup: string): boolean {
  return switchOf(replicator, group, consumerGroup) % 2 === 1
}

/**
 * Each reader may commit, and only an administrator may end a pause (SPEC N5). The mark of a
 * forgotten group would end it, and so would a generation from the date of the pause on.
 * @throws GroupPausedError, before any cursor is taken; UnavailableError, CursorError
 */
export function assertKeepsPause (
  replicator: Replicator,
  { consumerGroup, cursors, mayEndPause }: Asked<'commit'>,
  limits: Limits
): void {
  if (mayEndPause === true) return
  for (const [shard, bytes] of cursors) {
    assertHeld(replicator, shard)
    const group = replicator.topology.groupOf(shard)
    if (!isPausedIn(replicator, group, consumerGroup)) continue
    const { isForgotten, generation } = decodeCursor(bytes, shard, limits)
    if (isForgotten === true) throw new GroupPausedError(consumerGroup, false)
    const isLater = generation >= switchOf(replicator, group, consumerGroup)
    if (isLater && shard === shardOfSwitch(replicator, group)) {
      throw new GroupPausedError(consumerGroup)
    }
  }
}

/** @throws GroupPausedError */
export function assertUnpaused (
  replicator: Replicator,
  { consumerGroup, shards }: Pick<Asked<'poll'>, 'consumerGroup' | 'shards'>
): void {
  if (consumerGroup === undefined) return
  for (const group of new Set(shards.map(([shard]) => replicator.topology.groupOf(shard)))) {
    if (isPausedIn(replicator, group, consumerGroup)) throw new GroupPausedError(consumerGroup)
  }
}

/** @throws UnavailableError when another holder has to be asked, or this one later */
export function tellPause (
  replicator: Replicator,
  { group, consumerGroup }: Asked<'paused'>
): boolean {
  assertReadable(replicator, shardOfSwitch(replicator, group))
  return isPausedIn(replicator, group, consumerGroup)
}

/** It waits for the store, as a new start does. @throws UnavailableError, LimitError */
export async function switchGroup (
  replicator: Replicator,
  { group, consumerGroup, isPaused, version }: Asked<'pause'>,
  clock: Clock
): Promise<null> {
  const shard = shardOfSwitch(replicator, group)
  assertReadable(replicator, shard)
  const standing = replicator.shards.cursors.standing(shard, consumerGroup) ?? startOf(shard)
  const { isForgotten: _, isExpired: _expired, ...cursor } = standing
  const believed = Math.min(version, greatestTerm(clock))
  const least = Math.max(believed, (cursor.switchedAt ?? 0) + 1, cursor.generation + 1)
  const switchedAt = least + Number(least % 2 !== Number(isPaused))
  replicator.writes.commitCursor(shard, consumerGroup, { ...cursor, switchedAt })
  await replicator.writes.startsStored()
  return null
}
