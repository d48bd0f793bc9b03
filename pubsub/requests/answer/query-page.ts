/** Queries, which are answered from the secondary indexes of this node, a page at a time. */
import { EnvelopeError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import { parseWhere, type Condition, type Where } from '../../../engine/query/query.js'
import type { Replicator } from '../../../replication/replicator.js'
import { assertReadable } from './held-shards.js'
import { encodeRecords, type EncodedRecord } from '../record-bytes.js'
import { capacityOfReply, type RequestBody, type ReadReply } from '../request-protocol.js'

/**
 * Goes through the shards until the page is full, or has cost so much that other readers should
 * run.
 */
export function queryPage (
  replicator: Replicator,
  { where, shards, after, limit, ...asked }: RequestBody<'find'>,
  limits: Limits
): ReadReply<'find'> | Promise<ReadReply<'find'>> {
  const conditions = conditionsOf(where, limits)
  const capacity = capacityOfReply(asked, limits)
  const records: EncodedRecord[] = []
  /** Where to continue, if the page ended within a shard. */
  let next: ReadReply<'find'>['next'] = null
  let bytes = 0
  let looked = 0
  let above = after
  const work = (place: number): boolean => {
    const shard = shards[place] as number
    assertReadable(replicator, shard)
    const order = shard === shards[0]
      ? null
      : replicator.shards.indexes.of(shard)?.orderFor(conditions)
    if (order?.isWhole === false) {
      next = { shard, after: null } // the next page waits for the sorting
      return false
    }
    const page = replicator.shards.indexes.query(shard, conditions, {
      limit: limit - records.length,
      after: above,
      maxBytes: capacity - bytes
    })
    for (const { key, row } of page.records) {
      const version = replicator.shards.versionOf(shard, key)
      if (version !== undefined) records.push({ key, row, version })
    }
    bytes += page.bytes
    looked += page.looked
    above = null
    if (page.next !== null) next = { shard, after: page.next }
    return next === null && records.length < limit && bytes < capacity &&
      looked < limits.maxQueryRecordsPerTurn
  }
  const end = (visited: number): ReadReply<'find'> => {
    const shard = shards[visited]
    if (shard !== undefined) next ??= { shard, after: null }
    return { records: encodeRecords(records), next, looked }
  }
  return replicator.shards.withEachShard({ shards, work, end })
}

/** The client has already checked `where`, so an invalid one here means a malformed message. */
export function conditionsOf (where: Where, limits: Limits): Condition[] {
  try {
    return parseWhere(where, limits)
  } catch (error) {
    throw error instanceof TypeError ? new EnvelopeError('shape', error.message) : error
  }
}
