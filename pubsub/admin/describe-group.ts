/** Describing a consumer group: its members and its lag (SPEC C27). */
import type { CallOptions } from '../../engine/calls/call.js'
import { decodeCursor } from '../../engine/cursor.js'
import { GroupInUseError } from '../../engine/errors.js'
import { eachInSteps, runInSlices } from '../../engine/steps.js'
import type { ConsumerContext, ReadContext } from '../context.js'
import type { SeatedMember } from '../groups/member-protocol.js'
import { coordinatorsOf } from '../member/member-beats.js'
import { isRetryable } from '../requests/ask/request-client.js'
import { cursorsOfGroup } from './group-cursors.js'
import { lagAt, type GroupLag } from './group-lag.js'
import { pausedShardsOf } from './pause-group.js'
import { withSameShards } from '../requests/across-splits.js'

export interface DescribedGroup {
  readonly name: string
  /** The number of shards in which the group has a committed cursor. */
  readonly committedShards: number
  /**
   * The number of shards in which the group is paused: all of them while it is paused, and only
   * some if a pause or resume failed halfway.
   */
  readonly pausedShards: number
  /** The members, sorted by name. Null if the node that assigns their shards does not answer. */
  readonly members: readonly SeatedMember[] | null
  /** What the group has yet to read, counted from its committed cursors. */
  readonly lag: GroupLag
}

/**
 * @param onWaiting called for each placement group that has unread keys, with a number that changes
 *   whenever the consumer group commits progress there
 * @returns undefined if the group has neither cursors nor members
 * @throws the errors of cursorsOfGroup
 */
export async function describeGroup (
  context: ConsumerContext,
  name: string,
  options: CallOptions,
  onWaiting: (group: number, position: number) => void = () => {}
): Promise<DescribedGroup | undefined> {
  const { router, requests } = context
  if (router.isUndiscovered) await requests.heard(router, requests.begin(options))
  const [described, waiting] = await withSameShards(router, async () => {
    const found = new Map<number, number>()
    return [await describeOnce(context, name, options, found), found] as const
  })
  for (const [group, position] of waiting) onWaiting(group, position)
  return described
}

async function describeOnce (
  context: ConsumerContext,
  name: string,
  options: CallOptions,
  waiting: Map<number, number>
): Promise<DescribedGroup | undefined> {
  const [{ router }, positions] = [context, new Map<number, number>()]
  const cursors = await cursorsOfGroup(context, name, options)
  const members = await fetchMembers(context, name, options)
  let committedShards = 0
  await runInSlices(
    eachInSteps(cursors, context.limits, ([shard, bytes]) => {
      const { isForgotten, generation, seen } = decodeCursor(bytes, shard, context.limits)
      if (isForgotten !== true) committedShards++
      const group = router.topology.groupOf(shard)
      let position = (positions.get(group) ?? 0) + generation % 2 ** 31
      for (const clock of seen.values()) position += clock
      positions.set(group, position)
    }),
    context
  )
  if (committedShards === 0 && (members?.length ?? 0) === 0) return undefined
  const pausedShards = await pausedShardsOf(context, name, options)
  const lag = await lagAt(
    context,
    cursors,
    options,
    group => waiting.set(group, positions.get(group) ?? 0)
  )
  return { name, committedShards, pausedShards, members, lag }
}

/**
 * Fails if the group has running members. If the coordinator does not answer, the group counts as
 * unused: any members then continue after the change as a new consumer would.
 * @throws GroupInUseError
 */
export async function assertUnused (
  context: ConsumerContext,
  name: string,
  options: CallOptions
): Promise<void> {
  const running = (await fetchMembers(context, name, options))?.find(({ isAway }) => !isAway)
  if (running === undefined) return
  throw new GroupInUseError(
    `consumer group ${JSON.stringify(name)} has running members, such as ` +
      `${JSON.stringify(running.name)}. Stop them first. A member that was killed counts as ` +
      'running for a few more seconds'
  )
}

/** @returns null if the coordinator does not answer */
export async function fetchMembers (
  { router, requests }: ReadContext,
  consumerGroup: string,
  options: CallOptions
): Promise<SeatedMember[] | null> {
  const [node] = coordinatorsOf(router, consumerGroup)
  if (node === undefined) return null
  try {
    const request = { cache: router.cache, consumerGroup }
    return await requests.ask(node, 'members', request, requests.begin(options))
  } catch (error) {
    if (isRetryable(error)) return null
    throw error
  }
}
