/** Answers with the updates of a document that the reader lacks. Yjs is not needed for that. */
import { KindError } from '../../../engine/errors.js'
import { bytesOfUpdate, generationOf, isDocumentClaim, seriesName,
  seriesOf } from '../../../engine/fields/document-claims.js'
import { assertNotDeleted, storedBytes } from '../../../engine/fields/document.js'
import { assertTombstonesReadable, lastDropped, NO_FLOOR } from '../../../engine/garbage/floor.js'
import { kindIn } from '../../../engine/record/reading.js'
import { claimsAbout } from '../../../engine/record/record.js'
import { latestReset } from '../../../engine/write/operations.js'
import type { Replicator } from '../../../replication/replicator.js'
import type { Asked, ReadReply } from '../request-protocol.js'
import { assertReadable } from './held-shards.js'

type Reply = ReadReply<'document'>

/** @throws UnavailableError, KindError, DocumentDeletedError, StoreError */
export function documentUpdates (
  replicator: Replicator,
  asked: Asked<'document'>
): Reply | Promise<Reply> {
  const { shards, topology } = replicator
  const { key, field } = asked
  const shard = shards.homeOf(key)
  assertReadable(replicator, topology.shardOf(key))
  return shards.visit(shard, { kind: 'keys', keys: [key] }, (): Reply => {
    assertReadable(replicator, topology.shardOf(key))
    const { floor = NO_FLOOR, now = 0 } = shards.withRecords(shard) ?? {}
    const head = shards.headOf(shard, key)
    const kind = head && kindIn(head, field, now)
    if (kind !== undefined && kind !== 'document') {
      throw new KindError(`field ${field} is a ${kind}, and not a document`)
    }
    assertTombstonesReadable(floor, key, [field], false)
    const deletedAt = latestReset(head, field, lastDropped(floor, key, field))
    const claims = claimsAbout(head, field).filter(isDocumentClaim)
    const generation = generationOf(claims)
    if (asked.generation !== null) assertNotDeleted(field, asked.generation, generation, deletedAt)
    const known = new Map(
      asked.known.map(([epoch, origin, last]) => [seriesName({ epoch, origin }), last])
    )
    const all = seriesOf(claims)
    const updates = all.flatMap(series =>
      series.updates.filter(([{ last }]) => last > (known.get(seriesName(series)) ?? 0))
    )
    return {
      generation: kind === undefined ? null : generation,
      deletedAt,
      // Snapshots first: other updates would wait for them.
      updates: updates.sort(([a], [b]) => b.round - a.round).map(bytesOfUpdate),
      bytes: storedBytes(claims),
      known: all.map(({ epoch, origin, complete }) => [epoch, origin, complete])
    }
  })
}
