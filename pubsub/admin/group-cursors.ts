import type { CallOptions } from '../../engine/calls/call.js'
import { commitsOf } from '../consumer/commits.js'
import type { ConsumerContext } from '../context.js'

/**
 * Reads the committed cursors of a consumer group by shard, from in-sync replicas. The result
 * includes the markers of a forgotten group.
 * @param options the timeout applies to each placement group
 * @throws the errors of RequestClient.askReplica
 */
export async function cursorsOfGroup (
  context: ConsumerContext,
  name: string,
  options: CallOptions
): Promise<Map<number, Uint8Array>> {
  const { router, requests } = context
  if (router.isUndiscovered) await requests.heard(router, requests.begin(options))
  const [commits, cursors] = [commitsOf(context, name, options), new Map<number, Uint8Array>()]
  for (const group of router.topology.allGroups()) {
    const found = await commits.readInSync(group, requests.begin(options))
    for (const [shard, cursor] of found) cursors.set(shard, cursor)
  }
  return cursors
}
