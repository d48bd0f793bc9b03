/** The reasons why a change to a running cluster has to wait or is refused. */
import { intervals } from '../../../engine/timing.js'
import type { NodeStatus } from '../../../pubsub/requests/status-protocol.js'
import { CommandError, EXIT } from '../../failure.js'

/** These commands poll every second, and need no fresh count of the records. */
export const POLL_OPTIONS = { maxCountAgeMs: intervals.liveCountAgeMs }

/** @returns a function that writes to stderr each reason that it has not been given before */
export function printEachOnce (): (reasons: readonly string[]) => void {
  const printed = new Set<string>()
  return reasons => {
    for (const reason of reasons) {
      if (!printed.has(reason)) process.stderr.write(`millpond: ${reason}\n`)
      printed.add(reason)
    }
  }
}

/** Explains why a node still keeps placement groups, or why their new owners are not ready. */
export function reasonsToWait (status: NodeStatus, all: readonly NodeStatus[]): string[] {
  return Object.entries(status.caches).flatMap(([cache, { held, scrub }]) => [
    ...scrub.keptBackGroups === undefined ? [] : [
      `${status.node} keeps placement groups of ${cache} whose replicas had different ` +
      'contents, until its scrub finds them equal'
    ],
    ...all.filter(({ node }) => held.some(({ owners }) => owners.includes(node))).flatMap(owner => {
      const { isStoreFailing, waitsFor = [] } = owner.caches[cache] ?? {}
      return isStoreFailing === true ? `${owner.node} cannot write its store of ${cache}` : waitsFor
    })
  ])
}

/** Explains why a node still keeps parent shards after a split or a merge. */
export function reshardingObstacles (node: string, status: NodeStatus['caches'][string]): string[] {
  if (status.isStoreFailing === true) return [`${node} cannot write its store`]
  if (status.parentsKeptFor === undefined) return []
  // Under write load the byte count differs on each attempt, and would be printed as a new reason
  // each time.
  return [
    `${node} cannot replace an old shard: ` +
    status.parentsKeptFor.replace(/need \d+ bytes of/, 'need more')
  ]
}

/**
 * A handover compares writes, not contents, so it could delete the only correct copy of a record.
 * @throws CommandError if the node's scrub has found a difference that is not yet repaired
 */
export function assertScrubIsClean ({ node, caches }: NodeStatus, step = 'a drain'): void {
  const cache = Object.keys(caches).find(name => (caches[name]?.scrub?.differingShards ?? 0) > 0)
  if (cache === undefined) return
  throw new CommandError(
    EXIT.no,
    `${node} has shards of ${cache} whose replicas differ, and ${step} could delete the ` +
      'correct records. Nothing was changed. Repair the replicas first (see docs/failures.md)'
  )
}
