/** `millpond replicas N` (SPEC R46). */
import { setTimeout as sleep } from 'node:timers/promises'
import { intervals } from '../../../engine/timing.js'
import type { MillpondClient } from '../../../node/client.js'
import type { NodeStatus } from '../../../pubsub/requests/status-protocol.js'
import { withClient, type ClusterFlags } from '../../cluster.js'
import { CommandError, EXIT } from '../../failure.js'
import { askMembers } from '../../members.js'
import { writeNdjson } from '../../output.js'
import { assertScrubIsClean, POLL_OPTIONS, reasonsToWait, printEachOnce } from './obstacles.js'

export interface ReplicasFlags extends ClusterFlags {
  readonly cache: string
}

export async function runReplicas (replicas: number, flags: ReplicasFlags): Promise<number> {
  const { cache } = flags
  await withClient(flags, async client => {
    for (const node of (await askMembers(client, POLL_OPTIONS)).nodes) {
      const status = node.caches[cache]
      if (status === undefined || status.replicas <= replicas) continue
      assertScrubIsClean({ ...node, caches: { [cache]: status } }, 'lowering the replicas')
    }
    await client.setReplicas(cache, replicas)
    await untilMoved(client, cache, replicas)
  })
  return EXIT.ok
}

async function untilMoved (client: MillpondClient, cache: string, replicas: number): Promise<void> {
  const { failureTimeoutMs } = client.timing
  const printReasons = printEachOnce()
  let last = -1
  let movedMs = performance.now()
  for (;; await sleep(intervals.liveViewMs)) {
    const { nodes: all, unanswered } = await askMembers(client, POLL_OPTIONS)
    const nodes = all.filter(({ caches }) => cache in caches)
    const groupsLeft = groupsToMove(nodes, cache, replicas)
    if (groupsLeft !== last) {
      await writeNdjson([{ cache, replicas, groupsLeft }])
      last = groupsLeft
      movedMs = performance.now()
    }
    if (unanswered.length === 0 && isChanged(nodes, cache, replicas)) return
    if (performance.now() - movedMs <= failureTimeoutMs) continue
    assertCanEnd(nodes, cache, replicas)
    printReasons([
      ...nodes.flatMap(node => reasonsToWait(node, nodes)),
      ...unanswered.map(({ node }) => `${node} does not answer`)
    ])
  }
}

/**
 * Whether each placement group has this many stored replicas. A ready replica may still have data
 * only in memory.
 */
export function isChanged (nodes: readonly NodeStatus[], cache: string, replicas: number): boolean {
  return groupsToMove(nodes, cache, replicas) === 0 &&
    nodes.every(({ caches }) => caches[cache]?.waitsFor === undefined)
}

/** Counts the placement groups that have another number of replicas, or one that is not ready. */
function groupsToMove (nodes: readonly NodeStatus[], cache: string, replicas: number) {
  const statuses = nodes.flatMap(({ caches }) => caches[cache] ?? [])
  const groups = statuses[0]?.groups ?? 1
  if (statuses.some(status => status.replicas !== replicas)) return groups
  const ready = new Array<number>(groups).fill(0)
  for (const { group, phase } of statuses.flatMap(({ held }) => held)) {
    ready[group] = (ready[group] ?? 0) + (phase === 'ready' ? 1 : Infinity)
  }
  return ready.filter(count => count !== replicas).length
}

/** @throws CommandError if waiting will not help */
function assertCanEnd (nodes: readonly NodeStatus[], cache: string, replicas: number): void {
  const counts = nodes.map(({ caches }) => caches[cache]?.replicas)
  if (nodes.length > 0 && !counts.includes(replicas)) {
    throw new CommandError(
      EXIT.no,
      `${cache} now has ${counts[0]} replicas, because another change overrode this one`
    )
  }
  if (nodes.length >= replicas) return
  throw new CommandError(
    EXIT.no,
    `${cache} needs ${replicas} replicas, but only ${nodes.length} nodes answer. Start more ` +
      'nodes'
  )
}
