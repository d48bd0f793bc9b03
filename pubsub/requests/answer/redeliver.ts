/**
 * Delivers one record to a consumer again, for the replay of a dead letter (SPEC W8).
 *
 * A consumer never gets an older state of a key after a newer one. So the replica must have seen
 * everything that the consumer has, and the record is delivered only if the consumer's cursor
 * covers all of it. A record with a later write arrives with an ordinary poll instead.
 *
 * A record that is gone is not delivered as a delete, because its letter holds the only copy and
 * has to stay.
 */
import { EMPTY_VECTOR } from '../../../engine/base/state-vector.js'
import { changeOf, type ChangedRecord } from '../../../engine/changes.js'
import { decodeCursor } from '../../../engine/cursor.js'
import type { Limits } from '../../../engine/limits.js'
import { isSetIn } from '../../../engine/record/reading.js'
import { entriesOf } from '../../../engine/record/record.js'
import { NO_ROW } from '../../../engine/row/row.js'
import type { Replicator } from '../../../replication/replicator.js'
import type { ReplayQueue } from '../../groups/replay-queue.js'
import { encodeChanges } from '../change-bytes.js'
import { checkFilter, compileFilter } from '../filter.js'
import type { RequestBody, ReadReply } from '../request-protocol.js'
import { assertUnpaused } from './pauses.js'
import { assertSeen } from './seen.js'

type Reply = ReadReply<'redeliver'>

/** @throws UnavailableError, GroupPausedError, CursorError */
export function redeliver (
  replicator: Replicator,
  { consumerGroup, key, isDelete, cursor, filter }: RequestBody<'redeliver'>,
  replays: ReplayQueue,
  limits: Limits
): Reply | Promise<Reply> {
  const { shards, topology } = replicator
  const shard = topology.shardOf(key)
  const { seen } = decodeCursor(cursor, shard, limits)
  const wanted = compileFilter(checkFilter(filter, limits), limits)
  assertUnpaused(replicator, { consumerGroup, shards: [[shard, cursor]] })
  if (shards.isInSplit(shard)) return null
  return shards.withShard(shard, { kind: 'keys', keys: [key] }, (): Reply => {
    assertSeen(replicator, { cursors: [[shard, cursor]] }, limits)
    const found = shards.withRecords(shard)
    found?.flush()
    const head = found?.index.get(key)
    if (entriesOf(head).some(it => it.clock >= (seen.get(it.incarnation) ?? 0))) return null
    const change: ChangedRecord = found === undefined || head === undefined
      ? { key, deleted: true, row: NO_ROW, changed: [], version: 0 }
      : changeOf(found, head, EMPTY_VECTOR)
    // The record is delivered whole even under `changedOnly`, as after a replace. A filter may turn
    // it into a delete.
    const changes = wanted([change], () => true, (_, field) => isSetIn(head, field))
      .filter(({ deleted }) => !deleted || isDelete)
    if (changes.length === 0) {
      replays.skip({ consumerGroup, key }, change.deleted && !isDelete ? 'gone' : 'filtered')
    }
    return encodeChanges(changes)
  })
}
