/**
 * Queries over all shards of a cache, from a node or from a client that holds nothing: placement
 * group by placement group, each answered by one of its replicas from its indexes, in pages. Where
 * matches are few, many placement groups are read at once (query-ahead.ts).
 *
 * Within a shard records come in the order of their keys; shards come group by group. So a position
 * is a shard and a key, the same for every replica, and a reader goes on with any replica, later or
 * from another process. No node keeps anything in between, and no page is larger than
 * limits.maxQueryPage records or about limits.maxPollReplyBytes.
 */
import { EnvelopeError, LimitError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import { parseWhere, type Where } from '../../../engine/query/query.js'
import type { Topology } from '../../../engine/topology/topology.js'
import type { Call, CallOptions } from '../../../engine/calls/call.js'
import { describe } from '../../../engine/checks/plain.js'
import { timeSlicerOf } from '../../../engine/turns.js'
import type { ReadContext } from '../../context.js'
import { decodeRecords, type FoundRecord } from '../record-bytes.js'
import type { ReadReply } from '../request-protocol.js'
import { eachRecord, type RecordPages } from './each-record.js'
import { NamedReplica } from './named-replica.js'
import { QueryPrefetch } from './query-ahead.js'
import { wasReturned, positionNow, positionOf, unlessSplit } from '../across-splits.js'

/**
 * Where a query continues: in this shard, after this key. It is plain data that is valid on every
 * node and never expires.
 */
export interface QueryPosition {
  readonly shard: number
  readonly after: string | null
  /** The position in a shard that has since been split or merged. */
  readonly parent?: QueryPosition
}

export interface FindPageOptions extends CallOptions {
  /** Most records of the page. Default and maximum: limits.maxQueryPage. */
  readonly limit?: number
  /** The `next` of the previous page. */
  readonly after?: QueryPosition | null
  /** Must be the same for all pages of a query. Default: any replica of each shard is read. */
  readonly replica?: NamedReplica
  /** Limits the page to this placement group, and uses the deadline of this call. */
  readonly part?: { readonly group: number, readonly call: Call }
}

export interface QueryRecordsOptions extends CallOptions {
  /** Most records of all pages. Default: all. */
  readonly limit?: number
  /** Read this node's replica, and only the shards it holds; default: any replica of each shard. */
  readonly node?: string
}

export interface FoundRecords {
  readonly records: readonly FoundRecord[]
  /**
   * Where the next page begins; null at the end. A page may be short, or empty, and not the last.
   */
  readonly next: QueryPosition | null
}

/**
 * Reads one page of the records that meet all conditions. Concurrent writes may or may not be
 * included.
 * @throws TypeError, QueryError or LimitError for wrong arguments; NotIndexedError (or a
 *   RemoteError with its code); UnavailableError or TimeoutError if no replica answers
 */
export async function readQueryPage (
  { router, requests, ports, limits }: ReadContext,
  where: Where,
  { limit = limits.maxQueryPage, after = null, replica, part, ...bounds }: FindPageOptions = {}
): Promise<FoundRecords> {
  parseWhere(where, limits)
  checkPageLimit(limit, limits)
  const call = part?.call ?? requests.begin(bounds)
  if (router.isUndiscovered) await requests.heard(router, call)
  checkPosition(after, router.topology)
  const held = replica === undefined ? undefined : await replica.groups(call)
  const records: FoundRecord[] = []
  let bytes = 0
  let looked = 0
  const start = after ?? { shard: router.topology.shardAt(0), after: null }
  let position: QueryPosition | null = start
  const ahead = part === undefined && replica === undefined
    ? new QueryPrefetch({ router, requests, ports, limits }, where, call)
    : undefined
  const firstGroup = router.topology.groupOf(positionNow(start, router.topology).shard)
  while (position !== null && records.length < limit && bytes < limits.maxPollReplyBytes) {
    const { topology } = router
    const now: QueryPosition = positionNow(position, topology)
    const { shard: from, after: above } = now
    const group = topology.groupOf(from)
    if (held?.has(group) === false) {
      position = startOfGroup(group + 1, topology)
      continue
    }
    // The placement groups that the page has completed give an estimate of how many matches remain.
    if (ahead !== undefined && group > firstGroup && isStartOf(group, now, topology)) {
      const capacity = limit - records.length
      const expected = records.length / (group - firstGroup) * (topology.shape.groups - group)
      if (ahead.matchesOf(group) === undefined && expected <= capacity) {
        await ahead.readFrom(group, capacity)
      }
      const matches = ahead.matchesOf(group)
      if (matches !== undefined && matches.records.length <= capacity) {
        records.push(...matches.records)
        bytes += matches.bytes
        position = startOfGroup(group + 1, topology)
        continue
      }
    }
    const left = topology.shardsOf(group).filter(shard => shard >= from)
    const shards = left.slice(0, now.parent === undefined ? limits.maxItemsPerRequest : 1)
    const request = {
      cache: router.cache,
      shape: topology.shape,
      where,
      shards,
      after: above,
      limit: limit - records.length
    }
    const asking: Promise<ReadReply<'find'>> = replica === undefined
      ? requests.askReplica(router, group, 'find', request, call)
      : requests.ask(replica.node, 'find', request, call)
    const reply: ReadReply<'find'> | undefined = await unlessSplit(router, topology, asking)
    if (reply === undefined) continue
    looked += reply.looked
    // A node that asks itself waits for no message, so without yielding nothing else would run
    // until the page is full. Decoding the records costs as much as finding them.
    if (looked >= limits.maxQueryRecordsPerTurn) {
      looked = 0
      await timeSlicerOf(ports).next()
    }
    const found = decodeRecords(reply.records, limit - records.length, limits)
    records.push(...found.filter(({ key }) => !wasReturned(key, now, topology)))
    bytes += reply.records.length
    position = reply.next === null
      ? nextPosition(left[shards.length], now, topology)
      : { ...now, ...checkProgress(reply.next, shards, above) }
    if (part && position && topology.groupOf(position.shard) !== part.group) position = null
    // A sparse query over a large cache ends its page before the timeout, and the next page
    // continues.
    if (ports.clock.monotonicMs() >= call.deadlineMs - call.timeoutMs / 2) break
  }
  return { records, next: position }
}

/**
 * All records that meet all conditions, or the first `limit` of them, a page at a time.
 * @throws what readQueryPage throws
 */
export function queryRecords (
  context: ReadContext,
  where: Where,
  options: QueryRecordsOptions = {}
): AsyncGenerator<FoundRecord, void, undefined> {
  return eachRecord(
    context,
    signal => queryPages(context, where, { ...options, signal }),
    options.signal
  )
}

async function* queryPages (
  context: ReadContext,
  where: Where,
  { limit, node, ...bounds }: QueryRecordsOptions
): RecordPages {
  if (limit !== undefined) checkLimit(limit)
  const named = node === undefined ? {} : { replica: new NamedReplica(context, node) }
  let left = limit ?? Infinity
  let after: QueryPosition | null = null
  do {
    const { records, next }: FoundRecords = await readQueryPage(context, where, {
      limit: Math.min(left, context.limits.maxQueryPage),
      after,
      ...named,
      ...bounds
    })
    yield records
    left -= records.length
    after = next
  } while (after !== null && left > 0)
}

/**
 * The start of the next shard of the placement group, or of the next group after its last shard.
 */
function nextPosition (
  next: number | undefined,
  from: QueryPosition,
  topology: Topology
): QueryPosition | null {
  return next === undefined
    ? startOfGroup(topology.groupOf(from.shard) + 1, topology)
    : positionOf(next, from, topology)
}

/** The start of a placement group, or null after the last one. */
function startOfGroup (group: number, topology: Topology): QueryPosition | null {
  const [shard] = topology.shardsOf(group)
  return shard === undefined ? null : { shard, after: null }
}

function isStartOf (group: number, position: QueryPosition, topology: Topology): boolean {
  const { shard, after, parent } = position
  return shard === topology.shardsOf(group)[0] && after === null && parent === undefined
}

/** Rejects a position that has not advanced, which would make the query loop forever. */
function checkProgress (
  next: QueryPosition,
  shards: readonly number[],
  above: string | null
): QueryPosition {
  const at = shards.indexOf(next.shard)
  const ahead = at > 0 ||
    (at === 0 && next.after !== null && (above === null || next.after > above))
  if (!ahead) {
    throw new EnvelopeError('shape', 'the reply to a query has a position before the requested one')
  }
  return next
}

/** @throws TypeError */
export function checkLimit (limit: number): void {
  if (!Number.isSafeInteger(limit) || limit < 1) {
    throw new TypeError(`limit must be a whole number from 1 up, got ${describe(limit)}`)
  }
}

/** @throws TypeError, LimitError */
export function checkPageLimit (limit: number, limits: Limits): void {
  checkLimit(limit)
  if (limit > limits.maxQueryPage) {
    throw new LimitError(
      `limit ${limit} is more than the ${limits.maxQueryPage} records a page may have; read ` +
        'several pages'
    )
  }
}

function checkPosition (after: unknown, topology: Topology): void {
  if (after === null) return
  const { shard, after: key } = after as Partial<QueryPosition>
  if (
    typeof shard !== 'number' || !topology.knows(shard) ||
    (key !== null && typeof key !== 'string')
  ) throw new TypeError('after must be the `next` of an earlier page of this cache')
}
