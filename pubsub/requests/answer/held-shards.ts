/** Whether this node may answer for a shard: another holder is asked where it may not. */
import { UnavailableError } from '../../../engine/errors.js'
import { isSameTopology, type TopologyShape } from '../../../engine/topology/topology.js'
import { isProven } from '../../../replication/membership/phase-names.js'
import { begunAnew } from '../../../replication/membership/router.js'
import type { Replicator } from '../../../replication/replicator.js'
import { outlastsSplits, splitMeanwhile } from '../across-splits.js'

/** @throws UnavailableError when the reader puts keys into other shards than this node does */
export function assertShape (
  { cache, topology: { shape } }: Replicator,
  theirs: TopologyShape,
  op: string
): void {
  if (!isSameTopology(shape, theirs)) throw begunAnew(cache, shape)
  if (shape.history === theirs.history || outlastsSplits(op)) return
  if ((shape.history ?? '') > (theirs.history ?? '')) throw splitMeanwhile(cache)
  throw new UnavailableError(
    `this node has not applied a split or merge of ${cache} that the client has seen. Try ` +
      'again. If the cache was recreated, open a new connection'
  )
}

/**
 * The placement groups that a read at this node goes through. A stray one is left out: it belongs
 * to other nodes, and this node waits to give it up and will not be able to answer for it.
 */
export function replicaGroups ({ held }: Replicator): number[] {
  return held.all.filter(group => held.phase(group) !== 'stray')
}

/** @throws UnavailableError when this node does not hold the shard's placement group */
export function assertHeld (replicator: Replicator, shard: number): void {
  const { topology, held } = replicator
  if (!topology.includes(shard) || !held.has(topology.groupOf(shard))) {
    throw new UnavailableError(`this node has no replica of shard ${shard} of ${replicator.cache}`)
  }
}

/** Whether this node has all that was acknowledged of the shard. */
export function isProvenHere ({ topology, held }: Replicator, shard: number): boolean {
  return isProven(held.phase(topology.groupOf(shard)))
}

/**
 * @throws UnavailableError also while this node may lack something of the placement group: a record
 *   that is lacking here may well exist
 */
export function assertReadable (replicator: Replicator, shard: number): void {
  assertHeld(replicator, shard)
  if (!isProvenHere(replicator, shard)) {
    throw new UnavailableError(replicator.held.lack(replicator.topology.groupOf(shard)))
  }
}

/**
 * Whether this node may tell the changes of a shard: in any phase, if it knows which records have
 * expired. While it may lack something and heard no other node, it has its own clock alone: it
 * might take a record for expired that is not, and would not tell of it again.
 */
export function isTimelyHere (replicator: Replicator, shard: number): boolean {
  return replicator.hasSharedTime || isProvenHere(replicator, shard)
}
