/** How much a holder has seen of a shard, for reads that must be as new as a cursor (SPEC C32). */
import { atEnd, type ShardVectors } from '../../../engine/changes.js'
import { decodeCursor, encodeCursor, startOf } from '../../../engine/cursor.js'
import { UnavailableError } from '../../../engine/errors.js'
import { hasSeen } from '../../../engine/garbage/floor.js'
import type { Limits } from '../../../engine/limits.js'
import type { Replicator } from '../../../replication/replicator.js'
import type { Asked, ReadReply } from '../request-protocol.js'
import { assertReadable } from './held-shards.js'
import { inheritedCursors } from '../../../engine/split/inherited-cursors.js'

/** @returns undefined where nothing was ever written. @throws UnavailableError */
function vectorsOf (replicator: Replicator, shard: number): ShardVectors | undefined {
  assertReadable(replicator, shard)
  const at = replicator.shards.at(shard)
  return at.state === 'absent' ? undefined : at.state === 'cold' ? at.facts : at.shard
}

/** @throws UnavailableError */
export function endsOfShards (replicator: Replicator, asked: Asked<'ends'>): ReadReply<'ends'> {
  return asked.shards.map(shard => {
    const vectors = vectorsOf(replicator, shard)
    return [shard, encodeCursor(vectors ? atEnd(vectors, startOf(shard)) : startOf(shard))]
  })
}

/** @throws UnavailableError where this node has seen less than a cursor; CursorError */
export function assertSeen (
  replicator: Replicator,
  { cursors }: Pick<Asked<'getAfter'>, 'cursors'>,
  limits: Limits
): void {
  const { topology } = replicator
  for (const [shard, bytes] of cursors.flatMap(it => inheritedCursors([it], topology, limits))) {
    const { witness } = decodeCursor(bytes, shard, limits)
    const vectors = vectorsOf(replicator, shard)
    if (vectors === undefined ? witness.size === 0 : hasSeen(vectors, witness)) continue
    throw new UnavailableError(`this node's replica of shard ${shard} is behind the cursor`)
  }
}
