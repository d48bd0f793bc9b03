/**
 * Answers with records of this node: some by their keys, or all of a shard in order of the keys.
 */
import type { Limits } from '../../../engine/limits.js'
import { firstKeys } from '../../../engine/query/first-keys.js'
import type { Entry } from '../../../engine/record/entry.js'
import { currentRow, isDeleted } from '../../../engine/record/reading.js'
import { sizeOfRow, type Row } from '../../../engine/row/row.js'
import type { Shard } from '../../../engine/shard.js'
import type { Replicator } from '../../../replication/replicator.js'
import { assertReadable } from './held-shards.js'
import { encodeRecords, encodeRows, type LyingRecord } from '../record-bytes.js'
import { roomOfReply, type Asked, type ReadReply } from '../request-protocol.js'

/**
 * Takes the keys in turn until the reply is full. The reply leaves out the keys behind that point.
 */
export function getRecords (
  replicator: Replicator,
  asked: Asked<'get'>,
  limits: Limits
): ReadReply<'get'> {
  const { keys } = asked
  const shards = keys.map(key => replicator.topology.shardOf(key))
  for (const shard of new Set(shards)) assertReadable(replicator, shard)
  // A lookup waits for memory. In a short loop the processor waits for several at once.
  const heads = keys.map((key, i) => replicator.shards.headOf(shards[i] as number, key))
  const rows: Row[] = []
  let room = roomOfReply(asked, limits)
  for (const head of heads) {
    const row = replicator.shards.rowAt(shards[rows.length] as number, head)
    room -= sizeOfRow(row)
    if (rows.length > 0 && room < 0) break
    rows.push(row)
  }
  return encodeRows(rows)
}

export function scanShard (
  replicator: Replicator,
  { shard, ...asked }: Asked<'scan'>,
  limits: Limits
): ReadReply<'scan'> {
  assertReadable(replicator, shard)
  const residency = replicator.shards.at(shard)
  switch (residency.state) {
    case 'resident':
      return recordsAbove(residency.shard, asked, limits)
    case 'cold':
      return recordsAbove(replicator.shards.hydrate(residency.facts), asked, limits)
    case 'absent':
      return { records: encodeRecords([]), more: false }
  }
}

function recordsAbove (
  found: Shard,
  { after, limit, ...asked }: Omit<Asked<'scan'>, 'shard'>,
  limits: Limits
): ReadReply<'scan'> {
  const { index, now } = found
  const most = Math.min(limit, limits.maxQueryCandidates)
  const keys = firstKeys([...index.keys()], after, most + 1, key => {
    const head = index.get(key)
    return head !== undefined && !isDeleted(head, now)
  })
  const records: LyingRecord[] = []
  let bytes = 0
  for (const key of keys.slice(0, most)) {
    if (bytes >= roomOfReply(asked, limits)) break
    const head = index.get(key) as Entry
    const row = currentRow(head, now)
    bytes += key.length + sizeOfRow(row)
    records.push({ key, row, version: found.versionOf(head) })
  }
  return { records: encodeRecords(records), more: records.length < keys.length }
}
