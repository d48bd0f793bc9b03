import type { Steps } from '../../engine/steps.js'
import type { Membership } from '../../replication/membership/membership.js'
import type { CacheStatus, NodeStatus } from '../../pubsub/requests/status-protocol.js'
import type { CacheReplica } from '../replica/cache-replica.js'
import type { Caches } from '../caches.js'
import type { NodeContext } from '../node-context.js'
import type { Departures } from './departures.js'
import type { NodeSelf } from './node-self.js'

export interface StatusParts {
  readonly self: NodeSelf
  readonly membership: Pick<Membership, 'members' | 'pace'>
  readonly departures: Departures
  readonly replicas: ReadonlyMap<string, CacheReplica>
  readonly caches: Pick<Caches, 'consumers'>
  readonly shelved: readonly string[]
}

/**
 * The members, caches, placement groups and consumers as this node sees them now. Records are
 * counted in steps (SPEC B13).
 */
export function* nodeStatus (
  { limits: { maxStatusItems }, timing: configured }: NodeContext,
  { self, membership: { members, pace }, departures, replicas, caches, shelved }: StatusParts,
  maxCountAgeMs?: number
): Steps<NodeStatus> {
  const ofCaches: Array<[string, CacheStatus]> = []
  for (const [cache, replica] of replicas) {
    ofCaches.push([cache, yield* replica.status(maxCountAgeMs)])
  }
  const [{ consumers }, { name, incarnation, zone, host }] = [caches, self]
  const departed = departures.list()
  return {
    node: name,
    incarnation,
    ...zone !== undefined && { zone },
    ...host !== undefined && { host },
    ...self.place.isDrained && { isDrained: true },
    ...shelved.length > 0 && { shelved: [...shelved] },
    members: [name, ...members.keys()].sort(),
    ...departed.length > 0 && { departed },
    timing: {
      heartbeatMs: pace.heartbeatMs,
      failureTimeoutMs: pace.failureTimeoutMs,
      configured: {
        heartbeatMs: configured.heartbeatMs,
        failureTimeoutMs: configured.failureTimeoutMs
      }
    },
    caches: Object.fromEntries(ofCaches),
    consumers: consumers.status(maxStatusItems),
    unlistedConsumers: Math.max(0, consumers.size - maxStatusItems)
  }
}
