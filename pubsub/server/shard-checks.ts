/**
 * Checks whether this node may answer for a shard. If a check fails, the client asks another
 * replica.
 */
import { atEnd, type ShardVectors } from '../../engine/changes.js'
import { decodeCursor, encodeCursor, startOf } from '../../engine/cursor.js'
import { UnavailableError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { inheritEncodedCursors } from '../../engine/split.js'
import { hasSeen } from '../../engine/tombstones/horizon.js'
import { isSameTopology, type TopologyShape } from '../../engine/topology/topology.js'
import { isInSync } from '../../replication/membership/phases.js'
import { cacheRecreatedError } from '../../replication/membership/router.js'
import type { Replicator } from '../../replication/replicator.js'
import type { ReadReply, RequestBody } from '../protocol/requests.js'
import { isValidAcrossSplits, splitDuringCall } from '../protocol/splits.js'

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

/* How much a replica has seen of a shard, for reads that must be as new as a cursor (SPEC C32). */

/**
 * @returns undefined if the shard was never written
 * @throws UnavailableError
 */
function vectorsOf (replicator: Replicator, shard: number): ShardVectors | undefined {
  assertReadable(replicator, shard)
  const at = replicator.shards.at(shard)
  return at.state === 'absent' ? undefined : at.state === 'cold' ? at.facts : at.shard
}

/** @throws UnavailableError */
export function endsOfShards (
  replicator: Replicator,
  asked: RequestBody<'ends'>
): ReadReply<'ends'> {
  return asked.shards.map(shard => {
    const vectors = vectorsOf(replicator, shard)
    return [shard, encodeCursor(vectors ? atEnd(vectors, startOf(shard)) : startOf(shard))]
  })
}

/** @throws UnavailableError if this node is behind one of the cursors; CursorError */
export function assertSeen (
  replicator: Replicator,
  { cursors }: Pick<RequestBody<'getAfter'>, 'cursors'>,
  limits: Limits
): void {
  const { topology } = replicator
  for (
    const [shard, bytes] of cursors.flatMap(it => inheritEncodedCursors([it], topology, limits))
  ) {
    const { readDependency } = decodeCursor(bytes, shard, limits)
    const vectors = vectorsOf(replicator, shard)
    if (vectors === undefined ? readDependency.size === 0 : hasSeen(vectors, readDependency)) {
      continue
    }
    throw new UnavailableError(`this node's replica of shard ${shard} is behind the cursor`)
  }
}
