/**
 * All nodes of a cluster, asked one by one. A client may use a cluster before it has heard every
 * node, and a node that died is still a member for some seconds; so each node is also asked whom it
 * sees, until no new node is named.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../engine/base/thrown.js'
import { PermissionError } from '../engine/errors.js'
import { intervals } from '../engine/timing.js'
import { consumerPartsOf, type ConsumerParts } from '../node/cache/reading/consumer-parts.js'
import type { StatusOptions } from '../node/caches.js'
import type { MillpondClient } from '../node/client.js'
import type { NodeStatus } from '../pubsub/requests/status-protocol.js'

export interface MembersAnswer {
  /** Sorted by name. */
  readonly nodes: readonly NodeStatus[]
  /** Nodes that were heard or named and did not answer, and why. */
  readonly unanswered: ReadonlyArray<{ readonly node: string, readonly problem: string }>
}

/** @returns with a `denial` where NATS does not let this user ask, as with the role `writer` */
export async function askMembers (
  client: MillpondClient,
  options?: StatusOptions
): Promise<MembersAnswer & { readonly denial: PermissionError | undefined }> {
  const nodes: NodeStatus[] = []
  const unanswered: Array<{ node: string, problem: string }> = []
  let denial: PermissionError | undefined
  const asked = new Set<string>()
  for (let names = [...client.nodes]; names.length > 0;) {
    for (const name of names) asked.add(name)
    const answers = await Promise.allSettled(names.map(name => client.statusOf(name, options)))
    answers.forEach((answer, i) => {
      if (answer.status === 'fulfilled') return void nodes.push(answer.value)
      unanswered.push({ node: names[i] ?? '', problem: messageOf(answer.reason) })
      if (answer.reason instanceof PermissionError) denial = answer.reason
    })
    names = [...new Set(nodes.flatMap(({ members }) => members))].filter(name => !asked.has(name))
  }
  return { nodes: nodes.sort((a, b) => a.node < b.node ? -1 : 1), unanswered, denial }
}

/**
 * A majority of the replicas that can exist with the nodes there are. One copy is all a lone node
 * can promise; from two nodes on, a write that was confirmed survives the sudden end of the node
 * that took it.
 */
export async function mostReplicas (client: MillpondClient, cache: string): Promise<number> {
  const { nodes, denial } = await askMembers(client, { maxCountAgeMs: intervals.liveCountAgeMs })
  if (denial !== undefined) return await mostOfHeard(client, cache)
  const running = nodes.map(({ caches }) => caches[cache]).filter(found => found !== undefined)
  return majorityOf(Math.min(running.length, running[0]?.replicas ?? 1))
}

const majorityOf = (copies: number): number => Math.floor(copies / 2) + 1

/** The role `writer` may ask no node for its status, and has only the heartbeats to go by. */
async function mostOfHeard (client: MillpondClient, cache: string): Promise<number> {
  const { router } = (consumerPartsOf.get(client.cache(cache)) as ConsumerParts).readers
  const { groups, replicas } = router.shape
  const most = (): number => {
    // Nodes count, as with a status: a placement group that has lost a holder soon has another.
    const holders = Array.from({ length: groups }, (_, group) => router.holders(group))
    return majorityOf(Math.min(replicas, new Set(holders.flat()).size))
  }
  // The client may not have heard every node yet.
  if (most() < majorityOf(replicas)) await sleep(client.timing.heartbeatMs)
  return most()
}
