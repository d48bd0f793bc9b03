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
import { assertScrubIsClean, POLL_OPTIONS, reasonsToWait, printEachOnce } from './obstacles.js'

export interface DrainFlags extends ClusterFlags {
  readonly undo?: boolean
}

export async function runDrain (node: string, flags: DrainFlags): Promise<number> {
  await withClient(flags, async client => {
    if (flags.undo !== true) {
      // if the node is unreachable, this fails with a list of the nodes
      await placeAt(client, node, {})
      assertScrubIsClean(await client.statusOf(node, POLL_OPTIONS))
    }
    const place = await placeAt(client, node, { isDrained: flags.undo !== true })
    if (!place.isDrained) return await writeNdjson([place])
    try {
      assertIsRemovable(await untilEmpty(client, node), (await askMembers(client, POLL_OPTIONS)).nodes)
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
  let lastLine = ''
  let printedMs = 0
  const printReasons = printEachOnce()
  for (;; await sleep(intervals.liveViewMs)) {
    const status = await client.statusOf(node, POLL_OPTIONS)
    const groupsLeft = groupsLeftAt(status)
    const line = JSON.stringify(groupsLeft)
    if (line !== lastLine) {
      await writeNdjson([{ node, groupsLeft }])
      lastLine = line
      printedMs = performance.now()
    } else if (performance.now() - printedMs > client.timing.failureTimeoutMs) {
      // A new owner may be waiting for a store that only an operator can bring back or forget.
      printReasons(reasonsToWait(status, (await askMembers(client, POLL_OPTIONS)).nodes))
      printedMs = performance.now()
    }
    if (Object.values(groupsLeft).every(groups => groups === 0)) return status
  }
}

/**
 * After exit status 0, an operator removes the disks of this node and of nodes drained earlier.
 * @throws CommandError if that could lose data, although the node holds no placement group
 */
function assertIsRemovable ({ node, caches, shelved }: NodeStatus, all: readonly NodeStatus[]): void {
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
  // The client may not have discovered every node yet.
  if (!client.nodes.includes(node)) await sleep(client.timing.heartbeatMs)
  if (client.nodes.includes(node)) return { node, ...await client.place(node, change) }
  const there = client.nodes.join(', ')
  throw new CommandError(
    EXIT.no,
    `no node named ${JSON.stringify(node)} is reachable; the nodes are ${there}`
  )
}

/**
 * Counts the placement groups that the node still holds, by cache.
 * @throws CommandError if waiting will not help
 */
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
