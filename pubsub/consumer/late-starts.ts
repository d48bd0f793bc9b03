/**
 * Finds shards of a member that somebody else has started over (SPEC C25). An earlier member does
 * that where its program has forgotten a shard late. A commit would tell, but a quiet shard has
 * none. So the member gives the shard up, and is given it again at the committed cursor.
 *
 *   invariants   cursors are read only from a holder whose count of starts has changed
 */
import { onAbort } from '../../engine/calls/on-abort.js'
import { decodeCursor } from '../../engine/cursor.js'
import { turnsOf } from '../../engine/turns.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { MemberShare } from '../consumer-state/share.js'
import type { Commits } from './commits.js'
import { Wake } from './wake.js'

/** It ends with the consumer, and never rejects: the next look makes up for one that fails. */
export async function watchStarts (
  scope: ConsumerScope,
  share: MemberShare,
  commits: Pick<Commits, 'read'>
): Promise<void> {
  const { context: { router, requests, ports, pace, limits }, positions, holders, ending } = scope
  const [pauses, turns] = [new Wake(ports.timers), turnsOf(ports)]
  /** By placement group: its holder and the count there, when its cursors were compared. */
  const compared = new Map<number, string>()
  const look = async (holder: string, groups: readonly number[]): Promise<void> => {
    const [call, then] = [requests.begin({ signal: ending }), share.held]
    const request = { cache: router.cache, consumerGroup: scope.consumerGroup }
    const count = `${holder} ${await requests.ask(holder, 'starts', request, call)}`
    const changed = groups.filter(group => compared.get(group) !== count)
    const { cursors, left } = await commits.read(changed)
    for (const [shard, bytes] of cursors) {
      if (turns.isOverAtLast()) await turns.next()
      if (!positions.topology.includes(shard)) return // the next look, after the split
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
      [...holders.byHolder(groups, group => group)].map(([holder, some]) => look(holder, some))
    )
  }
}
