/**
 * A scan reads all records of a cache, one placement group after the other, shard by shard and in
 * key order. One replica answers each page, which may span several small shards. Nodes keep no
 * state between pages.
 */
import type { Call, CallOptions } from '../../../engine/calls/call.js'
import { EnvelopeError } from '../../../engine/errors.js'
import { timeSlicerOf } from '../../../engine/turns.js'
import type { ReadContext } from '../../context.js'
import { decodeRecords, type FoundRecord } from '../record-bytes.js'
import type { RequestBody, ReadReply } from '../request-protocol.js'
import { eachRecord, type RecordPages } from './each-record.js'
import { NamedReplica } from './named-replica.js'
import { wasReturned, positionNow, positionOf, unlessSplit,
  type WalkPosition } from '../across-splits.js'

export interface ScanRecordsOptions extends CallOptions {
  /** Read this node's replica, and only the shards it holds; default: any replica of each shard. */
  readonly node?: string
}

/** @throws UnavailableError or TimeoutError if no replica answers; AbortedError */
export function scanRecords (
  context: ReadContext,
  options: ScanRecordsOptions
): AsyncGenerator<FoundRecord, void, undefined> {
  return eachRecord(context, signal => scanPages(context, { ...options, signal }), options.signal)
}

async function* scanPages (
  context: ReadContext,
  { node, ...bounds }: ScanRecordsOptions
): RecordPages {
  const { router, requests, limits, ports } = context
  const turns = timeSlicerOf(ports)
  // One timeout covers the first page and everything that it needs.
  let first: Call | undefined = requests.begin(bounds)
  if (router.isUndiscovered) await requests.heard(router, first)
  const { cache } = router
  const held = node === undefined ? undefined : await new NamedReplica(context, node).groups(first)
  const mostShards = Math.min(limits.maxShardsPerPoll, limits.maxItemsPerRequest)
  // The first page is small, because the code may not be warmed up yet.
  let limit = Math.min(limits.maxRecordsPerPiece, limits.maxScanPage)
  for (const group of router.topology.allGroups()) {
    if (held?.has(group) === false) continue
    let position: WalkPosition = {
      shard: router.topology.shardsOf(group)[0] as number,
      after: null
    }
    for (;;) {
      const { topology, topology: { shape } } = router
      const { shard, after, parent } = position = positionNow(position, topology)
      const [shards, at] = [topology.shardsOf(group), topology.placeInGroup(shard)]
      const following = shards.slice(at + 1, parent === undefined ? at + mostShards : 0)
      const request: RequestBody<'scan'> = { cache, shape, shard, after, limit, following }
      const call = first ?? requests.begin(bounds)
      first = undefined
      const reply: ReadReply<'scan'> | undefined = await unlessSplit(
        router,
        topology,
        node === undefined
          ? requests.askReplica(router, group, 'scan', request, call)
          : requests.ask(node, 'scan', request, call)
      )
      if (turns.isOver()) await turns.next() // the local node may have used up the time slice
      turns.isOver() // starts a new time slice here, not at the next request
      if (reply === undefined || reply.isReading === true) continue
      const records = decodeRecords(reply.records, limit, limits)
      const { followed, more, next } = reply
      const isAhead = next !== null && (followed > 0 || after === null || next > after)
      if (followed > following.length || (more && !isAhead)) {
        throw new EnvelopeError('shape', 'the reply to a scan has no position to continue from')
      }
      if (records.length > 0) limit = limits.maxScanPage
      const from = position
      yield parent === undefined ? records : records.filter(it => !wasReturned(it.key, from, topology))
      const later = shards[at + followed + (more ? 0 : 1)]
      if (later === undefined) break
      position = more
        ? { ...position, shard: later, after: next }
        : positionOf(later, position, topology)
    }
  }
}
