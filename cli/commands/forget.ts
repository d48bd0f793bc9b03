/**
 * `millpond forget STORE`: says that a store will not come back. Placement groups that wait for it
 * begin without it, and what it alone had is lost. If it comes back all the same, it is merged, and
 * counts again. For a node that runs on a damaged store, it accepts the loss of those records.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { withClient, type ClusterFlags } from '../cluster.js'
import { CommandError, EXIT } from '../failure.js'
import { askMembers } from '../members.js'
import { writeNdjson } from '../output.js'

export async function runForget (store: string, flags: ClusterFlags): Promise<number> {
  const given = await withClient(flags, async client => {
    await sleep(client.timing.heartbeatMs) // the client may not have heard every node yet
    const { nodes, unanswered } = await askMembers(client)
    const unheard = [...nodes, ...unanswered].find(({ node }) => !client.nodes.includes(node))
    if (unheard === undefined) return await client.forget(store)
    throw new CommandError(
      EXIT.no,
      `other nodes know of ${unheard.node}, but this command has had no heartbeat from it. ` +
        'Try again'
    )
  })
  if (given.length === 0) {
    throw new CommandError(
      EXIT.no,
      `no node of cluster ${flags.cluster} is waiting for a store or node named ` +
        JSON.stringify(store)
    )
  }
  await writeNdjson(given.map(({ cache, id, node }) => ({ cache, id, node })))
  return EXIT.ok
}
