/** Shard digests, with which a consumer finds the shards whose hints were lost. */
import type { Replicator } from '../../../replication/replicator.js'
import type { RequestBody, ReadReply } from '../request-protocol.js'

export function digests (
  { held, shards }: Replicator,
  { groups }: RequestBody<'digests'>
): ReadReply<'digests'> {
  return groups.filter(group => held.has(group))
    .map(group => [group, shards.digests.ofShards(group)])
}
