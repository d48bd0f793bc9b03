/** Whether this node may answer for a shard: another replica is asked where it may not. */
import { UnavailableError } from '../../../engine/errors.js'
import { isSameTopology, type TopologyShape } from '../../../engine/topology/topology.js'
import { isInSync } from '../../../replication/membership/phase-names.js'
import { cacheRecreatedError } from '../../../replication/membership/router.js'
import type { Replicator } from '../../../replication/replicator.js'
import { isValidAcrossSplits, splitDuringCall } from '../across-splits.js'

/** @throws UnavailableError if the reader maps keys to other shards than this node does */
export function assertSameTopology (
  { cache, topology: { shape } }: Replicator,
  theirs: TopologyShape,
  op: string
): void {
  if (!isSameTopology(shape, theirs)) throw cacheRecreatedError(cache, shape)
  if (shape.history === theirs.history || isValidAcrossSplits(op)) return
  if ((shape.history ?? '') > (theirs.history ?? '')) throw splitDuringCall(cache)
  throw new UnavailableError(
    `this node has not applied a split or merge of ${cache} that the client has seen. Try ` +
      'again. If the cache was recreated, open a new connection'
  )
}

/**
 * The placement groups that a read at this node covers. A stray group is left out: it belongs to
 * other nodes, and this node is about to give it up and will not be able to answer for it.
 */
export function replicaGroups ({ held }: Replicator): number[] {
  return held.all.filter(group => held.phase(group) !== 'stray')
}

/** @throws UnavailableError if this node does not hold the shard's placement group */
export function assertHeld (replicator: Replicator, shard: number): void {
  const { topology, held } = replicator
  if (!topology.includes(shard) || !held.has(topology.groupOf(shard))) {
    throw new UnavailableError(`this node has no replica of shard ${shard} of ${replicator.cache}`)
  }
}

/** Whether this node has every acknowledged write of the shard. */
export function isInSyncHere ({ topology, held }: Replicator, shard: number): boolean {
  return isInSync(held.phase(topology.groupOf(shard)))
}

/**
 * @throws UnavailableError unless this node holds the shard and is in sync. Otherwise a record that
 *   is missing here may well exist
 */
export function assertReadable (replicator: Replicator, shard: number): void {
  assertHeld(replicator, shard)
  if (!isInSyncHere(replicator, shard)) {
    throw new UnavailableError(replicator.held.lack(replicator.topology.groupOf(shard)))
  }
}

/**
 * Whether this node may deliver the changes of a shard. It may in any phase, as long as it knows
 * which records have expired. A node that is not in sync and has received no peer's heartbeat has
 * only its own clock. It might wrongly treat a record as expired, and would never deliver it again.
 */
export function mayDeliverChanges (replicator: Replicator, shard: number): boolean {
  return replicator.hasSharedTime || isInSyncHere(replicator, shard)
}
