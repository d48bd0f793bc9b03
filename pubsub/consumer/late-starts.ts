/**
 * Finds a member's shards that another process has moved to a new generation (SPEC C25). A previous
 * member does that if its program dropped a shard's records after losing the shard. A commit would
 * reveal it, but a quiet shard has no commits. The member gives such a shard up, and is assigned it
 * again at the committed cursor.
 *
 * Cursors are fetched only from a replica whose count of new generations has changed.
 */
import { onAbort } from '../../engine/calls/on-abort.js'
import { decodeCursor } from '../../engine/cursor.js'
import { timeSlicerOf } from '../../engine/turns.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { MemberShare } from '../consumer-state/share.js'
import type { Commits } from './commits.js'
import { Wake } from './wake.js'

/**
 * Runs until the consumer ends. Never rejects, because the next check makes up for a failed one.
 */
export async function watchGenerations (
  scope: ConsumerScope,
  share: MemberShare,
  commits: Pick<Commits, 'read'>
): Promise<void> {
  const { context: { router, requests, ports, pace, limits }, positions, replicas, ending } = scope
  const [pauses, turns] = [new Wake(ports.timers), timeSlicerOf(ports)]
  /** By placement group: the replica and its count at the last comparison of cursors. */
  const compared = new Map<number, string>()
  const check = async (replica: string, groups: readonly number[]): Promise<void> => {
    const [call, then] = [requests.begin({ signal: ending }), share.held]
    const request = { cache: router.cache, consumerGroup: scope.consumerGroup }
    const count = `${replica} ${await requests.ask(replica, 'starts', request, call)}`
    const changed = groups.filter(group => compared.get(group) !== count)
    const { cursors, left } = await commits.read(changed)
    for (const [shard, bytes] of cursors) {
      if (turns.isOverSampled()) await turns.next()
      if (!positions.topology.includes(shard)) return // check again after the split
      const { generation } = decodeCursor(bytes, shard, limits)
      const isLater = generation > Math.max(0, positions.generation(shard))
      if (isLater && share.keeps(shard, then)) share.abandon(shard, then)
    }
    for (const group of changed) if (!left.includes(group)) compared.set(group, count)
  }
  onAbort(ending, () => pauses.end())
  for (;;) {
    await pauses.sleep(pace().failureTimeoutMs)
    if (ending.aborted) return
    const groups = [...router.topology.allGroups()]
      .filter(group => share.hasSomeOf(group) && !positions.unknownGroups.has(group))
    await Promise.allSettled(
      [...replicas.byReplica(groups, group => group)].map(([replica, some]) => check(replica, some))
    )
  }
}
