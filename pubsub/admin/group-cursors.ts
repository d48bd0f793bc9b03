/** The committed cursors of a consumer group, for calls that are no consumer of it. */
import type { CallOptions } from '../../engine/calls/call.js'
import { commitsOf } from '../consumer/commits.js'
import type { ConsumerContext } from '../context.js'

/**
 * By shard, from a proven holder of each; marks of a forgotten group too.
 * @param options the time is for each placement group
 * @throws as RequestClient.askHolder
 */
export async function cursorsOfGroup (
  context: ConsumerContext,
  name: string,
  options: CallOptions
): Promise<Map<number, Uint8Array>> {
  const { router, requests } = context
  if (router.isUnheard) await requests.heard(router, requests.begin(options))
  const [commits, cursors] = [commitsOf(context, name, options), new Map<number, Uint8Array>()]
  for (const group of router.topology.allGroups()) {
    const found = await commits.readProven(group, requests.begin(options))
    for (const [shard, cursor] of found) cursors.set(shard, cursor)
  }
  return cursors
}
