/** The reasons for which a change of a running cluster waits or is refused, in words. */
import { intervals } from '../../../engine/timing.js'
import type { NodeStatus } from '../../../pubsub/requests/status-protocol.js'
import { CommandError, EXIT } from '../../failure.js'

/** A command looks every second, and needs no fresh count of the records. */
export const LOOK = { maxCountAgeMs: intervals.liveCountAgeMs }

/** @returns a function that writes to stderr each reason that it has not been given before */
export function tellingOnce (): (reasons: readonly string[]) => void {
  const told = new Set<string>()
  return reasons => {
    for (const reason of reasons) {
      if (!told.has(reason)) process.stderr.write(`millpond: ${reason}\n`)
      told.add(reason)
    }
  }
}

/** The reasons for which a node keeps placement groups, or their owners are not ready. */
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

/** The reasons for which a node keeps parents after a split or a merge. */
export function obstaclesToHeirs (node: string, status: NodeStatus['caches'][string]): string[] {
  if (status.isStoreFailing === true) return [`${node} cannot write its store`]
  if (status.parentsKeptFor === undefined) return []
  // Under writers the bytes in it differ at each try, and each would be a new reason.
  return [
    `${node} cannot replace an old shard: ` +
    status.parentsKeptFor.replace(/need \d+ bytes of/, 'need more')
  ]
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
    `${node} has shards of ${cache} whose replicas differ, and ${step} could delete the ` +
      'correct records. Nothing was changed. Repair the replicas first (see docs/failures.md)'
  )
}
