/**
 * Pages of records for a person, from any replica. The node keeps nothing between two pages: the
 * position is a shard and a key, as in a scan.
 */
import type { Limits } from '../../engine/limits.js'
import type { ReadContext } from '../../pubsub/context.js'
import { decodeRecords, type FoundRecord } from '../../pubsub/requests/record-bytes.js'
import { RefusedRequest } from '../refusal.js'
import { briefFields, type ShownFields } from './shown-fields.js'

export interface BrowsePosition {
  readonly shard: number
  /** A key of that shard; null for its beginning. */
  readonly after: string | null
}

export interface BrowseOptions {
  /** Default: the beginning of the cache. */
  readonly from?: BrowsePosition | undefined
  /** Whether it ends with the shard of `from`. */
  readonly isOneShard?: boolean
  readonly keeps?: (record: FoundRecord) => boolean
  readonly signal: AbortSignal
}

export interface BrowsedPage<T> {
  /** May be short or empty if the limit on scan requests was reached first. */
  readonly records: readonly T[]
  /** Null at the end. */
  readonly next: BrowsePosition | null
}

export type ListedRecord = ShownFields & Pick<FoundRecord, 'key' | 'version'>

export function listedRecord ({ key, version, fields }: FoundRecord): ListedRecord {
  return { key, version, ...briefFields(fields) }
}

/** @throws RefusedRequest for an unknown shard; the errors of a scan */
export async function browse (
  { router, requests, limits: ofNode }: ReadContext,
  { from, isOneShard = false, keeps = () => true, signal }: BrowseOptions,
  { maxDashboardRecords, maxDashboardScans }: Limits
): Promise<BrowsedPage<FoundRecord>> {
  if (router.isUndiscovered) await requests.heard(router, requests.begin({ signal }))
  const { cache, topology, topology: { shape } } = router
  const startOf = (shard: number | undefined) => shard === undefined ? null : { shard, after: null }
  let next: BrowsePosition | null = from ?? startOf(topology.shardsOf(0)[0])
  if (from !== undefined && !topology.includes(from.shard)) {
    const [least, most] = [topology.shardAt(0), topology.numbers - 1]
    throw new RefusedRequest(404, `${cache} has the shards ${least} to ${most}`)
  }
  const records: FoundRecord[] = []
  const mostShards = isOneShard ? 1 : Math.min(ofNode.maxShardsPerPoll, ofNode.maxItemsPerRequest)
  for (let asked = 0; asked < maxDashboardScans && next !== null; asked++) {
    const limit = Math.min(maxDashboardRecords - records.length, ofNode.maxScanPage)
    if (limit === 0) break
    const position: BrowsePosition = next
    const group = topology.groupOf(position.shard)
    const [shards, at] = [topology.shardsOf(group), topology.placeInGroup(position.shard)]
    const request = {
      cache,
      shape,
      ...position,
      limit,
      following: shards.slice(at + 1, at + mostShards)
    }
    const reply = await requests.askReplica(
      router,
      group,
      'scan',
      request,
      requests.begin({ signal })
    )
    if (reply.isReading === true) continue
    const found = decodeRecords(reply.records, limit, ofNode)
    records.push(...found.filter(keeps))
    const last = at + reply.followed
    if (reply.more) {
      next = { shard: shards[last] as number, after: reply.next }
    } else next = isOneShard ? null : startOf(shards[last + 1] ?? topology.shardsOf(group + 1)[0])
  }
  return { records, next }
}
