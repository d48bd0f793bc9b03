/** The status of a node: members, caches, placement groups and consumers as it sees them now. */
import type { Membership } from '../../replication/membership/membership.js'
import type { NodeStatus } from '../../pubsub/requests/status-protocol.js'
import type { CacheReplica } from '../replica/cache-replica.js'
import type { Caches } from '../caches.js'
import type { NodeContext } from '../node-context.js'
import type { NodeSelf } from './node-self.js'

export interface StatusParts {
  readonly self: NodeSelf
  readonly membership: Pick<Membership, 'members' | 'pace'>
  readonly replicas: ReadonlyMap<string, CacheReplica>
  readonly caches: Pick<Caches, 'consumers'>
}

export function nodeStatus (
  { limits: { maxStatusItems }, timing: configured }: NodeContext,
  { self: { name, incarnation }, membership: { members, pace }, replicas, caches }: StatusParts,
  maxCountAgeMs?: number
): NodeStatus {
  const { consumers } = caches
  return {
    node: name,
    incarnation,
    members: [name, ...members.keys()].sort(),
    timing: {
      heartbeatMs: pace.heartbeatMs,
      failureTimeoutMs: pace.failureTimeoutMs,
      configured: {
        heartbeatMs: configured.heartbeatMs,
        failureTimeoutMs: configured.failureTimeoutMs
      }
    },
    caches: Object.fromEntries(
      [...replicas].map(([cache, replica]) => [cache, replica.status(maxCountAgeMs)])
    ),
    consumers: consumers.status(maxStatusItems),
    unlistedConsumers: Math.max(0, consumers.size - maxStatusItems)
  }
}
