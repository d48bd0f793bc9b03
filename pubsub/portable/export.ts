/**
 * All that a cache keeps, shard by shard and by key, each page from one proven holder. It is no
 * snapshot: a record is whole, and as it was when its page was read.
 */
import type { CallOptions } from '../../engine/calls/call.js'
import { turnsOf } from '../../engine/turns.js'
import type { ReadContext } from '../context.js'
import type { Asked } from '../requests/request-protocol.js'
import { entriesSent } from '../requests/sent-entries.js'
import { EXPORT_FORM, exportedOf, type Exported } from './exported.js'

/** `timeoutMs` is for each page. */
export interface ExportOptions extends CallOptions {
  /** Goes on behind this key, in the order of an export of the same cache. Default: all. */
  readonly after?: string
  /** Consumer groups whose positions go with it. Default: none. */
  readonly groups?: readonly string[]
}

/** @throws UnavailableError or TimeoutError when no holder answers, AbortedError */
export async function* exportAll (
  { router, requests, limits, ports }: ReadContext,
  { after: first, groups = [], ...bounds }: ExportOptions
): AsyncGenerator<Exported, void, undefined> {
  const turns = turnsOf(ports)
  if (router.isUnheard) await requests.heard(router, requests.begin(bounds))
  const { cache, topology, topology: { shape } } = router
  const firstShard = first === undefined ? 0 : topology.shardOf(first)
  const resets = new Set<number>()
  let [end, deletedUntil] = [0, 0]
  yield {
    millpondExport: EXPORT_FORM,
    cache,
    groups,
    ...first === undefined ? {} : { after: first }
  }
  for (const shard of topology.allShards()) {
    let after = shard === firstShard ? first ?? null : null
    for (let isMore = shard >= firstShard; isMore;) {
      const request: Asked<'export'> = { cache, shape, shard, after, consumerGroups: [...groups] }
      const group = topology.groupOf(shard)
      const page = await requests.askHolder(
        router,
        group,
        'export',
        request,
        requests.begin(bounds)
      )
      for (const place of page.resets) resets.add(place)
      for (const [places, sent] of page.records) {
        if (turns.isOver()) await turns.next()
        const seenBy = groups.filter((_, place) => places.includes(place))
        for (const entry of exportedOf(entriesSent(sent, limits))) {
          end++
          after = entry.key
          yield seenBy.length === 0 ? entry : { ...entry, seenBy }
        }
      }
      deletedUntil = Math.max(deletedUntil, page.dropped)
      isMore = page.more
    }
  }
  yield {
    end,
    resets: groups.filter((_, place) => resets.has(place)),
    ...deletedUntil > 0 ? { deletedUntil } : {}
  }
}
