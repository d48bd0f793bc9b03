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
import { askMembers } from '../../members.js'
import { writeNdjson } from '../../output.js'

export const LOOK = { maxCountAgeMs: intervals.liveCountAgeMs }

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
    assertIsSpare(await untilEmpty(client, node), (await askMembers(client, LOOK)).nodes)
  })
  return EXIT.ok
}

/**
 * A hand-over compares writes, not contents: it would delete what may be the only right records.
 * @throws CommandError where the scrub of the node has found a difference that is not mended
 */
export function assertIsUndisputed ({ node, caches }: NodeStatus, step = 'a drain'): void {
  const cache = Object.keys(caches).find(name => (caches[name]?.scrub?.differingShards ?? 0) > 0)
  if (cache === undefined) return
  throw new CommandError(
    EXIT.no,
    `${node} has shards of ${cache} whose contents differ, and ${step} would delete records that ` +
      'may be the right ones. Nothing was changed: mend them first (docs/scrub.md)'
  )
}

async function untilEmpty (client: MillpondClient, node: string): Promise<NodeStatus> {
  let told = ''
  let toldMs = 0
  let reasons: string[] = []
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
      const before = reasons
      reasons = reasonsToWait(status, (await askMembers(client, LOOK)).nodes)
      for (const it of reasons) if (!before.includes(it)) process.stderr.write(`millpond: ${it}\n`)
      toldMs = performance.now()
    }
    if (Object.values(groupsLeft).every(groups => groups === 0)) return status
  }
}

/** The reasons for which a node keeps placement groups, or their owners are not ready. */
export function reasonsToWait (status: NodeStatus, all: readonly NodeStatus[]): string[] {
  return Object.entries(status.caches).flatMap(([cache, { held, scrub }]) => [
    ...scrub?.keptBackGroups === undefined ? [] : [
      `${status.node} keeps placement groups of ${cache} in which the contents of replicas have ` +
      'differed, until its scrub finds them equal (docs/scrub.md)'
    ],
    ...all.filter(({ node }) => held.some(({ owners }) => owners.includes(node))).flatMap(owner => {
      const { isStoreFailing, waitsFor = [] } = owner.caches[cache] ?? {}
      return isStoreFailing === true ? `the store of ${cache} at ${owner.node} fails` : waitsFor
    })
  ])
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
      `${other} is drained and has to keep placement groups of ${cache}: too few nodes are not ` +
        `drained. ${node} stays drained: start a node, or give --undo`
    )
  }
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
          `${replicas} replicas, and those that are drained take data again. It stays drained: ` +
          'start a node, or give --undo'
      )
    })
  )
}
