/**
 * All nodes of a cluster, asked one by one. A client may use a cluster before it has heard every
 * node, and a node that died is still a member for some seconds; so each node is also asked whom it
 * sees, until no new node is named.
 */
import { messageOf } from '../engine/base/thrown.js'
import { intervals } from '../engine/timing.js'
import type { StatusOptions } from '../node/caches.js'
import type { MillpondClient } from '../node/client.js'
import type { NodeStatus } from '../pubsub/requests/status-protocol.js'

export interface MembersAnswer {
  /** Sorted by name. */
  readonly nodes: readonly NodeStatus[]
  /** Nodes that were heard or named and did not answer, and why. */
  readonly unanswered: ReadonlyArray<{ readonly node: string, readonly problem: string }>
}

export async function askMembers (
  client: MillpondClient,
  options?: StatusOptions
): Promise<MembersAnswer> {
  const nodes: NodeStatus[] = []
  const unanswered: Array<{ node: string, problem: string }> = []
  const asked = new Set<string>()
  for (let names = [...client.nodes]; names.length > 0;) {
    for (const name of names) asked.add(name)
    const answers = await Promise.allSettled(names.map(name => client.statusOf(name, options)))
    answers.forEach((answer, i) => {
      if (answer.status === 'fulfilled') nodes.push(answer.value)
      else {unanswered.push({
          node: names[i] ?? '',
          problem: messageOf(answer.reason)
        })}
    })
    names = [...new Set(nodes.flatMap(({ members }) => members))].filter(name => !asked.has(name))
  }
  return { nodes: nodes.sort((a, b) => a.node < b.node ? -1 : 1), unanswered }
}

/**
 * A majority of the replicas that can exist with the nodes there are. One copy is all a lone node
 * can promise; from two nodes on, a write that was confirmed survives the sudden end of the node
 * that took it.
 */
export async function mostReplicas (client: MillpondClient, cache: string): Promise<number> {
  const { nodes } = await askMembers(client, { maxCountAgeMs: intervals.liveCountAgeMs })
  const running = nodes.map(({ caches }) => caches[cache]).filter(found => found !== undefined)
  const copies = Math.min(running.length, running[0]?.replicas ?? 1)
  return Math.max(1, Math.floor(copies / 2) + 1)
}
