/**
 * Collects the status of all nodes. A client may not have discovered every node yet, and a dead
 * node stays a member for a few seconds. So the members that each node reports are asked too, until
 * no new name appears.
 */
import { messageOf } from '../engine/base/thrown.js'
import { PermissionError } from '../engine/errors.js'
import type { StatusOptions } from '../node/caches.js'
import type { MillpondClient } from '../node/client.js'
import type { NodeStatus } from '../pubsub/requests/status-protocol.js'

export interface MembersAnswer {
  /** Sorted by name. */
  readonly nodes: readonly NodeStatus[]
  /** Known nodes that did not answer, and why. */
  readonly unanswered: ReadonlyArray<{ readonly node: string, readonly problem: string }>
}

/**
 * @returns the answers, with `denial` set if NATS does not let this user ask, as with the role
 *   `writer`
 */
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
