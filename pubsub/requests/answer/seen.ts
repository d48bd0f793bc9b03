/** How much a replica has seen of a shard, for reads that must be as new as a cursor (SPEC C32). */
import { atEnd, type ShardVectors } from '../../../engine/changes.js'
import { decodeCursor, encodeCursor, startOf } from '../../../engine/cursor.js'
import { UnavailableError } from '../../../engine/errors.js'
import { hasSeen } from '../../../engine/garbage/floor.js'
import type { Limits } from '../../../engine/limits.js'
import type { Replicator } from '../../../replication/replicator.js'
import type { RequestBody, ReadReply } from '../request-protocol.js'
import { assertReadable } from './held-shards.js'
import { inheritEncodedCursors } from '../../../engine/split/inherited-cursors.js'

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
export function endsOfShards (replicator: Replicator, asked: RequestBody<'ends'>): ReadReply<'ends'> {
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
  for (const [shard, bytes] of cursors.flatMap(it => inheritEncodedCursors([it], topology, limits))) {
    const { readDependency } = decodeCursor(bytes, shard, limits)
    const vectors = vectorsOf(replicator, shard)
    if (vectors === undefined ? readDependency.size === 0 : hasSeen(vectors, readDependency)) continue
    throw new UnavailableError(`this node's replica of shard ${shard} is behind the cursor`)
  }
}
