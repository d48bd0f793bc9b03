/**
 * `millpond drain NODE` (SPEC R45). The nodes do the work, so it goes on where this command is
 * ended, and the command can be given again.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { intervals } from '../../../engine/timing.js'
import type { MillpondClient } from '../../../node/client.js'
import type { PlaceChange } from '../../../pubsub/requests/place-protocol.js'
import type { NodeStatus } from '../../../pubsub/requests/status-protocol.js'
import { withClient, type ClusterFlags } from '../../cluster.js'
import { CommandError, EXIT, failureOf } from '../../failure.js'
import { askMembers } from '../../members.js'
import { writeNdjson } from '../../output.js'
import { assertIsUndisputed, LOOK, reasonsToWait, tellingOnce } from './obstacles.js'

export interface DrainFlags extends ClusterFlags {
  readonly undo?: boolean
}

export async function runDrain (node: string, flags: DrainFlags): Promise<number> {
  await withClient(flags, async client => {
    if (flags.undo !== true) {
      await placeAt(client, node, {}) // says who is there, where this node is not
      assertIsUndisputed(await client.statusOf(node, LOOK))
    }
    const place = await placeAt(client, node, { isDrained: flags.undo !== true })
    if (!place.isDrained) return await writeNdjson([place])
    try {
      assertIsSpare(await untilEmpty(client, node), (await askMembers(client, LOOK)).nodes)
    } catch (error) {
      throw withDrainState(error, node)
    }
  })
  return EXIT.ok
}

class DrainUndone extends CommandError {}

/** A command that fails does not undo the drain, and its message has to say so. */
function withDrainState (error: unknown, node: string): unknown {
  const { line, status } = failureOf(error)
  if (error instanceof DrainUndone || status === EXIT.internal) return error
  return new CommandError(
    status,
    `${line}. ${node} stays drained until you run millpond drain ${node} --undo`,
    error
  )
}

async function untilEmpty (client: MillpondClient, node: string): Promise<NodeStatus> {
  let told = ''
  let toldMs = 0
  const tell = tellingOnce()
  for (;; await sleep(intervals.liveViewMs)) {
    const status = await client.statusOf(node, LOOK)
    const groupsLeft = groupsLeftAt(status)
    const line = JSON.stringify(groupsLeft)
    if (line !== told) {
      await writeNdjson([{ node, groupsLeft }])
      told = line
      toldMs = performance.now()
    } else if (performance.now() - toldMs > client.timing.failureTimeoutMs) {
      // An owner may wait for a store that only an operator can bring back or give up.
      tell(reasonsToWait(status, (await askMembers(client, LOOK)).nodes))
      toldMs = performance.now()
    }
    if (Object.values(groupsLeft).every(groups => groups === 0)) return status
  }
}

/**
 * After status 0 an operator removes the disk of the node, and those of nodes drained before.
 * @throws CommandError where that may lose something, although the node holds nothing
 */
function assertIsSpare ({ node, caches, shelved }: NodeStatus, all: readonly NodeStatus[]): void {
  if (shelved !== undefined) {
    throw new CommandError(
      EXIT.no,
      `${node} has files of caches that it does not run, and these were not moved: ` +
        `${shelved.join(', ')}. Start it with them and drain it again, unless they are not needed`
    )
  }
  for (const { node: other, caches: theirs } of all.filter(({ isDrained }) => isDrained === true)) {
    const cache = Object.keys(caches).find(name =>
      theirs[name]?.held.some(({ owners }) => owners.includes(other))
    )
    if (cache === undefined) continue
    throw new CommandError(
      EXIT.no,
      `${other} is drained but must keep placement groups of ${cache}, because too few other ` +
        'nodes can take them. Start another node'
    )
  }
}

export async function placeAt (client: MillpondClient, node: string, change: PlaceChange) {
  // The client may not have heard every node yet.
  if (!client.nodes.includes(node)) await sleep(client.timing.heartbeatMs)
  if (client.nodes.includes(node)) return { node, ...await client.place(node, change) }
  const there = client.nodes.join(', ')
  throw new CommandError(
    EXIT.no,
    `no node named ${JSON.stringify(node)} is reachable; the nodes are ${there}`
  )
}

/** By cache. @throws CommandError where waiting does not help */
export function groupsLeftAt ({ node, isDrained, caches }: NodeStatus): Record<string, number> {
  if (isDrained !== true) {
    throw new DrainUndone(
      EXIT.no,
      `${node} is no longer drained. The drain was undone, or the node restarted without a ` +
        'data directory'
    )
  }
  return Object.fromEntries(
    Object.entries(caches).map(([cache, { held, replicas }]) => {
      const kept = held.filter(({ owners }) => owners.includes(node)).length
      if (kept === 0) return [cache, held.length]
      throw new CommandError(
        EXIT.no,
        `${node} keeps ${kept} placement groups of ${cache}, because ${replicas} replicas need ` +
          `${replicas} reachable nodes that are not drained. Start another node`
      )
    })
  )
}
