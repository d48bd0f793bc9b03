/** Answers queries from the secondary indexes of this node, a page at a time. */
import { EnvelopeError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import { parseWhere, type Condition, type Where } from '../../../engine/query/query.js'
import type { Replicator } from '../../../replication/replicator.js'
import { assertReadable } from './held-shards.js'
import { encodeRecords, type LyingRecord } from '../record-bytes.js'
import { roomOfReply, type Asked, type ReadReply } from '../request-protocol.js'

/**
 * Goes through the shards until the page is full, or has cost so much that other readers should
 * have a turn.
 */
export function queryPage (
  replicator: Replicator,
  { where, shards, after, limit, ...asked }: Asked<'find'>,
  limits: Limits
): ReadReply<'find'> | Promise<ReadReply<'find'>> {
  const conditions = conditionsOf(where, limits)
  const room = roomOfReply(asked, limits)
  const records: LyingRecord[] = []
  /** Where the page has ended within a shard. */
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
      next = { shard, after: null } // the next page waits for it
      return false
    }
    const page = replicator.shards.indexes.query(shard, conditions, {
      limit: limit - records.length,
      after: above,
      maxBytes: room - bytes
    })
    for (const { key, row } of page.records) {
      const version = replicator.shards.versionOf(shard, key)
      if (version !== undefined) records.push({ key, row, version })
    }
    bytes += page.bytes
    looked += page.looked
    above = null
    if (page.next !== null) next = { shard, after: page.next }
    return next === null && records.length < limit && bytes < room &&
      looked < limits.maxQueryRecordsPerTurn
  }
  const end = (visited: number): ReadReply<'find'> => {
    const shard = shards[visited]
    if (shard !== undefined) next ??= { shard, after: null }
    return { records: encodeRecords(records), next, looked }
  }
  return replicator.shards.visitEach({ shards, work, end })
}

/**
 * A caller's mistake is refused where it was made. So a `where` that cannot be parsed here stood in
 * a broken message.
 */
export function conditionsOf (where: Where, limits: Limits): Condition[] {
  try {
    return parseWhere(where, limits)
  } catch (error) {
    throw error instanceof TypeError ? new EnvelopeError('shape', error.message) : error
  }
}
