/**
 * Forgets a consumer group: a mark takes the place of its committed cursors. Every shard gets one,
 * also those without a cursor: a replica that is away may have one.
 */
import { groupedBy } from '../../engine/base/grouped.js'
import type { CallOptions } from '../../engine/calls/call.js'
import { decodeCursor, encodeCursor, forgottenAt } from '../../engine/cursor.js'
import { besides } from '../../engine/calls/all-of.js'
import { MillpondError } from '../../engine/errors.js'
import { questionsOf } from '../../replication/messages/shard-lists.js'
import { commitsOf } from '../consumer/commits.js'
import type { ConsumerContext } from '../context.js'
import type { ShardCursor } from '../cursors/cursor-text.js'
import { sharedBeginning } from '../member/shared-beginning.js'
import type { ReadReply } from '../requests/request-protocol.js'
import { assertUnused } from './describe-group.js'

const MAY_BE_MARKED = 'the group may already be removed from some shards'

/**
 * @param version the date of the call: cursors that are committed after it stay
 * @returns whether there was such a group; where there was none, nothing is changed
 * @throws GroupInUseError, and as Commits.write and Commits.readProven: the call may be repeated
 */
export async function forgetGroup (
  context: ConsumerContext,
  consumerGroup: string,
  version: number,
  options: CallOptions
): Promise<boolean> {
  const { router, requests, limits, ports } = context
  const shards = router.isUnheard ? 0 : router.shape.shards
  const call = requests.begin(options, shards / limits.maxCursorsInFlight)
  if (router.isUnheard) await requests.heard(router, call)
  const { topology } = router
  const commits = commitsOf(context, consumerGroup, options)
  const groups = [...topology.allGroups()]
  const isLive = ([shard, cursor]: ShardCursor): boolean =>
    decodeCursor(cursor, shard, limits).isForgotten !== true
  // Any holder can show that the consumer group is there. Only proven ones show that it is not.
  let [isThere, left] = [false, groups]
  // Each reading goes on to the next holder of the placement groups that are left.
  for (let holder = 0; holder < router.shape.replicas && !isThere; holder++) {
    const found = await commits.read(left, call)
    isThere = found.cursors.some(isLive)
    left = found.left
  }
  isThere ||= (await commits.read(left, call, { mayBeOld: true })).cursors.some(isLive)
  // In turn: a thousand that wait at once would use up the requests of this process.
  for (const group of left) isThere ||= (await commits.readProven(group, call)).some(isLive)
  if (!isThere) return false
  // Half of the time that is left: a silent coordinator must not use up the call.
  const timeoutMs = Math.floor(Math.max(0, call.deadlineMs - ports.clock.monotonicMs()) / 2)
  await assertUnused(context, consumerGroup, { ...options, timeoutMs })
  // It is on its way before the marks. To wait for a silent node would take the time of the call.
  void sharedBeginning(context, consumerGroup, null, options)
  // By placement group: where a holder does not answer, each is tried again by itself.
  let marks: ShardCursor[] = []
  for (const group of groups) {
    const some = () => topology.shardsOf(group).map(shard => markOf(shard, version))
    for (const mark of await requests.inTurn('forgetGroup', call, some)) marks.push(mark)
  }
  while (marks.length > 0) {
    const others = await commits.write(marks, call).catch((error: unknown) => {
      if (!(error instanceof MillpondError) || error.code !== 'GROUP_PAUSED') throw error
      return writeAsAdmin(context, consumerGroup, marks, options)
    })
    // It was forgotten before, by a clock that is ahead of this one.
    marks = others.map(([shard, generation]) => markOf(shard, generation + 1))
  }
  return true
}

/**
 * Marks end a pause, and so they need the role that ends it otherwise (SPEC C30).
 * @param options the time is for each placement group, as that of a pause
 */
async function writeAsAdmin (
  { router, requests, limits }: ConsumerContext,
  consumerGroup: string,
  marks: readonly ShardCursor[],
  options: CallOptions
): Promise<ReadReply<'commit'>> {
  const { cache, topology } = router
  const asked = { cache, shape: topology.shape, consumerGroup, mayEndPause: true } as const
  const answers: Array<ReadReply<'commit'>> = []
  for (const [group, ofGroup] of groupedBy(marks, ([shard]) => topology.groupOf(shard))) {
    for (const some of questionsOf(ofGroup, limits, limits.maxCursorsPerCommit)) {
      const cursors = some.map(([shard, mark]): [number, Uint8Array] => [shard, mark])
      const call = requests.begin(options)
      const answer = requests.askHolder(router, group, 'commit', { ...asked, cursors }, call)
      answers.push(
        await answer.catch((error: unknown) => {
          throw error instanceof MillpondError ? besides(error, MAY_BE_MARKED) : error
        })
      )
    }
  }
  return answers.flat()
}

function markOf (shard: number, version: number): ShardCursor {
  return [shard, encodeCursor(forgottenAt(shard, version))]
}
