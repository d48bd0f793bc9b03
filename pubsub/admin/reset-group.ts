/**
 * Resetting a consumer group to other cursors, or previewing the lag that this would cause (SPEC
 * C28).
 */
import type { CallOptions } from '../../engine/calls/call.js'
import { decodeCursor, encodeCursor, inGeneration, isStart, startOf } from '../../engine/cursor.js'
import { eachInSteps, runInSlices } from '../../engine/steps.js'
import { commitsOf } from '../consumer/commits.js'
import type { ConsumerContext } from '../context.js'
import { joinTexts, type ShardCursor } from '../cursors/cursor-text.js'
import type { CheckedFrom } from '../cursors/from.js'
import { replacingCursor } from '../cursors/in-place.js'
import { cursorsSince } from '../cursors/time-search.js'
import { assertUnused } from './describe-group.js'
import { cursorsOfGroup } from './group-cursors.js'
import { lagAt, type GroupLag } from './group-lag.js'
import { withSameShards } from '../requests/across-splits.js'

export interface ResetOptions extends CallOptions {
  /** Changes nothing, and only reports the lag that the reset would cause. Default: false. */
  readonly preview?: boolean
}

/**
 * @returns the lag of the group at the new cursors
 * @throws the errors of RequestClient.askReplica and Commits.write; CursorError, GroupInUseError
 */
export async function resetGroup (
  context: ConsumerContext,
  name: string,
  to: CheckedFrom,
  { preview = false, ...options }: ResetOptions
): Promise<GroupLag> {
  const { router, requests } = context
  if (router.isUndiscovered) await requests.heard(router, requests.begin(options))
  return await withSameShards(router, () => resetOnce(context, name, to, preview, options))
}

async function resetOnce (
  context: ConsumerContext,
  name: string,
  to: CheckedFrom,
  preview: boolean,
  options: CallOptions
): Promise<GroupLag> {
  const { router, router: { topology }, requests, limits } = context
  const targets = await targetCursors(context, to, options)
  const lag = await lagAt(context, targets, options)
  if (preview) return lag
  await assertUnused(context, name, options)
  const committed = await cursorsOfGroup(context, name, options)
  const cursors: ShardCursor[] = []
  await runInSlices(
    eachInSteps(topology.allShards(), limits, shard => {
      const [target = startOf(shard), stored] = [targets.get(shard), committed.get(shard)]
        .map(bytes => bytes && decodeCursor(bytes, shard, limits))
      // A generation from another group's cursor may be a timestamp, which would end a pause
      // (engine/cursor.ts).
      const next = (stored?.generation ?? Infinity) + 1
      const own = target.generation > next ? inGeneration(target, next) : target
      const moved = replacingCursor(own, stored)
      // A member that the coordinator did not know of notices the reset only if the generation
      // changes.
      const isUnnoticed = moved.generation === stored?.generation && !isStart(moved)
      const placed = isUnnoticed ? inGeneration(moved, next) : moved
      const isReplay = placed.generation > 0 && isStart(placed)
      cursors.push([shard, encodeCursor({ ...placed, ...isReplay && { isReplay } })])
    }),
    context
  )
  const call = requests.begin(options, cursors.length / limits.maxCursorsInFlight)
  // Skip the write after a split or merge: a shard that is missing from one of the maps would be
  // reset to its start.
  if (router.topology === topology) await commitsOf(context, name, options).write(cursors, call)
  return lag
}

async function targetCursors (
  context: ConsumerContext,
  to: CheckedFrom,
  options: CallOptions
): Promise<ReadonlyMap<number, Uint8Array>> {
  const { router, router: { cache, topology }, requests, limits } = context
  const cursors = new Map<number, Uint8Array>()
  if (to.kind === 'earliest') return cursors
  if (to.kind === 'own') {
    const texts = await to.textsOf([...topology.allNumbers()])
    const home = { cache, topology }
    return await runInSlices(joinTexts(texts, home, limits), context) ?? cursors
  }
  for (const group of topology.allGroups()) {
    const search = (since: number): Promise<ShardCursor[]> =>
      cursorsSince(
        context,
        topology.shardsOf(group),
        since,
        request => requests.askReplica(router, group, 'seek', request, requests.begin(options))
      )
    const since = to.since()
    let found = await search(since)
    // heartbeats that arrived meanwhile have lowered the time
    if (to.since() < since) found = await search(to.since())
    for (const [shard, cursor] of found) cursors.set(shard, cursor)
  }
  return cursors
}
