/**
 * `millpond forget STORE` declares that a store will not come back. Placement groups that wait for
 * it start without it, and data that only it had is lost. If the store returns anyway, it is merged
 * and counts again. For a running node with a damaged store, the command accepts the loss of the
 * damaged records.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { withClient, type ClusterFlags } from '../cluster.js'
import { CommandError, EXIT } from '../failure.js'
import { askMembers } from '../members.js'
import { writeNdjson } from '../output.js'

export async function runForget (store: string, flags: ClusterFlags): Promise<number> {
  const given = await withClient(flags, async client => {
    await sleep(client.timing.heartbeatMs) // the client may not have discovered every node yet
    const { nodes, unanswered } = await askMembers(client)
    const undiscovered = [...nodes, ...unanswered].find(({ node }) => !client.nodes.includes(node))
    if (undiscovered === undefined) return await client.forget(store)
    throw new CommandError(
      EXIT.no,
      `other nodes know of ${undiscovered.node}, but this command has had no heartbeat from it. ` +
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
