/** Documents: the updates that the reader lacks. This does not need Yjs. */
import { KindError } from '../../../engine/errors.js'
import { bytesOfUpdate, generationOf, isDocumentState, seriesName,
  seriesOf } from '../../../engine/fields/document-claims.js'
import { assertNotDeleted, storedBytes } from '../../../engine/fields/document.js'
import { assertTombstonesReadable, lastDropped, NO_HORIZON } from '../../../engine/garbage/floor.js'
import { kindIn } from '../../../engine/record/reading.js'
import { statesOfField } from '../../../engine/record/record.js'
import { latestFieldClear } from '../../../engine/write/operations.js'
import type { Replicator } from '../../../replication/replicator.js'
import type { RequestBody, ReadReply } from '../request-protocol.js'
import { assertReadable } from './held-shards.js'

type Reply = ReadReply<'document'>

/** @throws UnavailableError, KindError, DocumentDeletedError, StoreError */
export function documentUpdates (
  replicator: Replicator,
  asked: RequestBody<'document'>
): Reply | Promise<Reply> {
  const { shards, topology } = replicator
  const { key, field } = asked
  const shard = shards.homeOf(key)
  assertReadable(replicator, topology.shardOf(key))
  return shards.withShard(shard, { kind: 'keys', keys: [key] }, (): Reply => {
    assertReadable(replicator, topology.shardOf(key))
    const { horizon = NO_HORIZON, now = 0 } = shards.withRecords(shard) ?? {}
    const head = shards.headOf(shard, key)
    const kind = head && kindIn(head, field, now)
    if (kind !== undefined && kind !== 'document') {
      throw new KindError(`field ${field} is a ${kind}, and not a document`)
    }
    assertTombstonesReadable(horizon, key, [field], false)
    const deletedAt = latestFieldClear(head, field, lastDropped(horizon, key, field))
    const fieldStates = statesOfField(head, field).filter(isDocumentState)
    const generation = generationOf(fieldStates)
    if (asked.generation !== null) assertNotDeleted(field, asked.generation, generation, deletedAt)
    const known = new Map(
      asked.known.map(([epoch, origin, last]) => [seriesName({ epoch, origin }), last])
    )
    const all = seriesOf(fieldStates)
    const updates = all.flatMap(series =>
      series.updates.filter(([{ last }]) => last > (known.get(seriesName(series)) ?? 0))
    )
    return {
      generation: kind === undefined ? null : generation,
      deletedAt,
      // Snapshots go first, because the other updates depend on them.
      updates: updates.sort(([a], [b]) => b.round - a.round).map(bytesOfUpdate),
      bytes: storedBytes(fieldStates),
      known: all.map(({ epoch, origin, complete }) => [epoch, origin, complete])
    }
  })
}
