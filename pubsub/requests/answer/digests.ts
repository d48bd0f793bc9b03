/** Answers consumers with the digests by which they find the shards of which a hint was lost. */
import type { Replicator } from '../../../replication/replicator.js'
import type { Asked, ReadReply } from '../request-protocol.js'

export function digests (
  { held, shards }: Replicator,
  { groups }: Asked<'digests'>
): ReadReply<'digests'> {
  return groups.filter(group => held.has(group))
    .map(group => [group, shards.digests.ofShards(group)])
}
