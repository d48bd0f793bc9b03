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
import { CommandError, EXIT } from '../../failure.js'
import { writeNdjson } from '../../output.js'

export interface DrainFlags extends ClusterFlags {
  readonly undo?: boolean
}

export async function runDrain (node: string, flags: DrainFlags): Promise<number> {
  await withClient(flags, async client => {
    const place = await placeAt(client, node, { isDrained: flags.undo !== true })
    if (!place.isDrained) return await writeNdjson([place])
    for (let told = '';; await sleep(intervals.liveViewMs)) {
      const status = await client.statusOf(node, { maxCountAgeMs: intervals.liveCountAgeMs })
      const groupsLeft = groupsLeftAt(status)
      const line = JSON.stringify(groupsLeft)
      if (line !== told) await writeNdjson([{ node, groupsLeft }])
      told = line
      if (Object.values(groupsLeft).every(groups => groups === 0)) return
    }
  })
  return EXIT.ok
}

export async function placeAt (client: MillpondClient, node: string, change: PlaceChange) {
  // The client may not have heard every node yet.
  if (!client.nodes.includes(node)) await sleep(client.timing.heartbeatMs)
  if (client.nodes.includes(node)) return { node, ...await client.place(node, change) }
  const there = client.nodes.join(', ')
  throw new CommandError(EXIT.no, `no node ${JSON.stringify(node)} is heard; there are ${there}`)
}

/** By cache. @throws CommandError where waiting does not help */
export function groupsLeftAt ({ node, isDrained, caches }: NodeStatus): Record<string, number> {
  if (isDrained !== true) {
    throw new CommandError(
      EXIT.no,
      `${node} is drained no longer: it restarted, or that was undone`
    )
  }
  return Object.fromEntries(
    Object.entries(caches).map(([cache, { held, replicas }]) => {
      const kept = held.filter(({ owners }) => owners.includes(node)).length
      if (kept === 0) return [cache, held.length]
      throw new CommandError(
        EXIT.no,
        `${node} keeps ${kept} placement groups of ${cache}: it hears too few other nodes for ` +
          `${replicas} replicas. It stays drained: start a node, or give --undo`
      )
    })
  )
}
