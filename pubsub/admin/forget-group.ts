/**
 * Forgetting a consumer group replaces its committed cursors with a "forgotten" marker. Shards
 * without a cursor get the marker too, because an offline replica may have a cursor for them.
 */
import { groupedBy } from '../../engine/base/grouped.js'
import type { CallOptions } from '../../engine/calls/call.js'
import { decodeCursor, encodeCursor, forgottenAt } from '../../engine/cursor.js'
import { asPartialFailure } from '../../engine/calls/all-of.js'
import { MillpondError } from '../../engine/errors.js'
import { splitIntoRequests } from '../../replication/messages/shard-lists.js'
import { commitsOf } from '../consumer/commits.js'
import type { ConsumerContext } from '../context.js'
import type { ShardCursor } from '../cursors/cursor-text.js'
import { agreeOnStartTime } from '../member/shared-beginning.js'
import type { ReadReply } from '../requests/request-protocol.js'
import { assertUnused } from './describe-group.js'

const MAY_BE_REMOVED = 'the group may already be removed from some shards'

/**
 * @param version the timestamp of the call. Cursors that are committed later are kept
 * @returns whether the group existed. If it did not, nothing is changed
 * @throws GroupInUseError, and the errors of Commits.write and Commits.readInSync. The call is safe
 *   to repeat
 */
export async function forgetGroup (
  context: ConsumerContext,
  consumerGroup: string,
  version: number,
  options: CallOptions
): Promise<boolean> {
  const { router, requests, limits, ports } = context
  const shards = router.isUndiscovered ? 0 : router.shape.shards
  const call = requests.begin(options, shards / limits.maxCursorsInFlight)
  if (router.isUndiscovered) await requests.heard(router, call)
  const { topology } = router
  const commits = commitsOf(context, consumerGroup, options)
  const groups = [...topology.allGroups()]
  const isLive = ([shard, cursor]: ShardCursor): boolean =>
    decodeCursor(cursor, shard, limits).isForgotten !== true
  // Any replica can prove that the consumer group exists. Only in-sync replicas can prove that it
  // does not.
  let [exists, left] = [false, groups]
  // Each read moves on to the next replica of the placement groups that remain.
  for (let replica = 0; replica < router.shape.replicas && !exists; replica++) {
    const found = await commits.read(left, call)
    exists = found.cursors.some(isLive)
    left = found.left
  }
  exists ||= (await commits.read(left, call, { mayBeOld: true })).cursors.some(isLive)
  // One at a time: a thousand waiting requests would exhaust the request limit of this process.
  for (const group of left) exists ||= (await commits.readInSync(group, call)).some(isLive)
  if (!exists) return false
  // Allow half of the remaining time, so that a silent coordinator cannot use up the whole timeout.
  const timeoutMs = Math.floor(Math.max(0, call.deadlineMs - ports.clock.monotonicMs()) / 2)
  await assertUnused(context, consumerGroup, { ...options, timeoutMs })
  // This is sent before the markers, but not awaited: a silent node would use up the timeout.
  void agreeOnStartTime(context, consumerGroup, null, options)
  // The markers are ordered by placement group, because each group is retried separately if a
  // replica does not answer.
  let markers: ShardCursor[] = []
  for (const group of groups) {
    const some = () => topology.shardsOf(group).map(shard => forgottenMarker(shard, version))
    for (const marker of await requests.inTurn('forgetGroup', call, some)) markers.push(marker)
  }
  while (markers.length > 0) {
    const others = await commits.write(markers, call).catch((error: unknown) => {
      if (!(error instanceof MillpondError) || error.code !== 'GROUP_PAUSED') throw error
      return writeAsAdmin(context, consumerGroup, markers, options)
    })
    // In these shards the group was forgotten earlier, by a process whose clock is ahead of this
    // one.
    markers = others.map(([shard, generation]) => forgottenMarker(shard, generation + 1))
  }
  return true
}

/**
 * Writes the markers as an administrator. A marker ends a pause, so it needs the same role as
 * resuming does (SPEC C30).
 * @param options the timeout applies to each placement group, as it does for a pause
 */
async function writeAsAdmin (
  { router, requests, limits }: ConsumerContext,
  consumerGroup: string,
  markers: readonly ShardCursor[],
  options: CallOptions
): Promise<ReadReply<'commit'>> {
  const { cache, topology } = router
  const asked = { cache, shape: topology.shape, consumerGroup, mayEndPause: true } as const
  const answers: Array<ReadReply<'commit'>> = []
  for (const [group, ofGroup] of groupedBy(markers, ([shard]) => topology.groupOf(shard))) {
    for (const some of splitIntoRequests(ofGroup, limits, limits.maxCursorsPerCommit)) {
      const cursors = some.map(([shard, marker]): [number, Uint8Array] => [shard, marker])
      const call = requests.begin(options)
      const answer = requests.askReplica(router, group, 'commit', { ...asked, cursors }, call)
      answers.push(
        await answer.catch((error: unknown) => {
          throw error instanceof MillpondError ? asPartialFailure(error, MAY_BE_REMOVED) : error
        })
      )
    }
  }
  return answers.flat()
}

function forgottenMarker (shard: number, version: number): ShardCursor {
  return [shard, encodeCursor(forgottenAt(shard, version))]
}
