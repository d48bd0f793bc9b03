/**
 * All records of a cache, from a node or from a client that holds nothing: shard by shard and by
 * key, one placement group after the other. A page is answered by one holder, and may span small
 * shards. No node keeps anything in between.
 */
import type { Call, CallOptions } from '../../../engine/calls/call.js'
import { EnvelopeError } from '../../../engine/errors.js'
import { turnsOf } from '../../../engine/turns.js'
import type { ReadContext } from '../../context.js'
import { decodeRecords, type FoundRecord } from '../record-bytes.js'
import type { Asked, ReadReply } from '../request-protocol.js'
import { eachRecord, type RecordPages } from './each-record.js'
import { NamedReplica } from './named-replica.js'
import { isGiven, positionNow, positionOf, unlessSplit,
  type WalkPosition } from '../across-splits.js'

export interface ScanRecordsOptions extends CallOptions {
  /** Read this node's replica, and only the shards it holds; default: any holder of each shard. */
  readonly node?: string
}

/** @throws UnavailableError or TimeoutError when no holder answers, AbortedError */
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
  const turns = turnsOf(ports)
  // The first page has one time for all that it needs.
  let first: Call | undefined = requests.begin(bounds)
  if (router.isUnheard) await requests.heard(router, first)
  const { cache } = router
  const held = node === undefined ? undefined : await new NamedReplica(context, node).groups(first)
  const mostShards = Math.min(limits.maxShardsPerPoll, limits.maxItemsPerRequest)
  // The first page is small: it may meet code that has not run yet.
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
      const request: Asked<'scan'> = { cache, shape, shard, after, limit, following }
      const call = first ?? requests.begin(bounds)
      first = undefined
      const reply: ReadReply<'scan'> | undefined = await unlessSplit(
        router,
        topology,
        node === undefined
          ? requests.askHolder(router, group, 'scan', request, call)
          : requests.ask(node, 'scan', request, call)
      )
      if (turns.isOver()) await turns.next() // its own node has answered in this turn
      turns.isOver() // a new turn counts from here, and not from the next request
      if (reply === undefined || reply.isReading === true) continue
      const records = decodeRecords(reply.records, limit, limits)
      const { followed, more, next } = reply
      const isAhead = next !== null && (followed > 0 || after === null || next > after)
      if (followed > following.length || (more && !isAhead)) {
        throw new EnvelopeError('shape', 'the reply to a scan has no position to continue from')
      }
      if (records.length > 0) limit = limits.maxScanPage
      const from = position
      yield parent === undefined ? records : records.filter(it => !isGiven(it.key, from, topology))
      const later = shards[at + followed + (more ? 0 : 1)]
      if (later === undefined) break
      position = more
        ? { ...position, shard: later, after: next }
        : positionOf(later, position, topology)
    }
  }
}
