/** Moves a consumer group to other cursors, or says what would wait there (SPEC C28). */
import type { CallOptions } from '../../engine/calls/call.js'
import { decodeCursor, encodeCursor, inGeneration, isStart, startOf } from '../../engine/cursor.js'
import { eachInSteps, inTurns } from '../../engine/steps.js'
import { commitsOf } from '../consumer/commits.js'
import type { ConsumerContext } from '../context.js'
import { joinTexts, type ShardCursor } from '../cursors/cursor-text.js'
import type { CheckedFrom } from '../cursors/from.js'
import { inPlaceOf } from '../cursors/in-place.js'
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
 * @returns what waits for the group at these cursors
 * @throws as RequestClient.askHolder and Commits.write, CursorError, GroupInUseError
 */
export async function resetGroup (
  context: ConsumerContext,
  name: string,
  to: CheckedFrom,
  { preview = false, ...options }: ResetOptions
): Promise<GroupLag> {
  const { router, requests } = context
  if (router.isUnheard) await requests.heard(router, requests.begin(options))
  return await withSameShards(router, () => reset(context, name, to, preview, options))
}

async function reset (
  context: ConsumerContext,
  name: string,
  to: CheckedFrom,
  preview: boolean,
  options: CallOptions
): Promise<GroupLag> {
  const { router, router: { topology }, requests, limits } = context
  const targets = await cursorsOf(context, to, options)
  const lag = await lagAt(context, targets, options)
  if (preview) return lag
  await assertUnused(context, name, options)
  const committed = await cursorsOfGroup(context, name, options)
  const cursors: ShardCursor[] = []
  await inTurns(
    eachInSteps(topology.allShards(), limits, shard => {
      const [target = startOf(shard), standing] = [targets.get(shard), committed.get(shard)]
        .map(bytes => bytes && decodeCursor(bytes, shard, limits))
      // A generation of another group may be a date, and would end a pause (engine/cursor.ts).
      const next = (standing?.generation ?? Infinity) + 1
      const own = target.generation > next ? inGeneration(target, next) : target
      const moved = inPlaceOf(own, standing)
      // A member that the coordinator did not know of follows only a new generation.
      const isUnnoticed = moved.generation === standing?.generation && !isStart(moved)
      const placed = isUnnoticed ? inGeneration(moved, next) : moved
      const isReplay = placed.generation > 0 && isStart(placed)
      cursors.push([shard, encodeCursor({ ...placed, ...isReplay && { isReplay } })])
    }),
    context
  )
  const call = requests.begin(options, cursors.length / limits.maxCursorsInFlight)
  // A shard that one of the maps lacks would be reset to its start.
  if (router.topology === topology) await commitsOf(context, name, options).write(cursors, call)
  return lag
}

async function cursorsOf (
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
    return await inTurns(joinTexts(texts, home, limits), context) ?? cursors
  }
  for (const group of topology.allGroups()) {
    const search = (since: number): Promise<ShardCursor[]> =>
      cursorsSince(
        context,
        topology.shardsOf(group),
        since,
        request => requests.askHolder(router, group, 'seek', request, requests.begin(options))
      )
    const since = to.since()
    let found = await search(since)
    if (to.since() < since) found = await search(to.since()) // the nodes were heard meanwhile
    for (const [shard, cursor] of found) cursors.set(shard, cursor)
  }
  return cursors
}
