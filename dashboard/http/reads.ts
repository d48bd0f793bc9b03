/** The requests that show keys and values: pages, queries, a record, its changes, dead letters. */
import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { checkKey } from '../../engine/base/values.js'
import { describe } from '../../engine/checks/plain.js'
import { limits } from '../../engine/limits.js'
import type { Cache } from '../../node/cache/cache.js'
import { readQueryPage, type QueryPosition } from '../../pubsub/requests/ask/query-records.js'
import type { LiveCache } from '../stats/live-nodes.js'
import { readersOf } from '../readers.js'
import type { Monitor } from '../stats/monitor.js'
import { browse, listedRecord, type BrowsePosition } from '../records/browse.js'
import { isLetterOf, letterCachesOf, listedLetter } from '../records/letters.js'
import { detailsOf, statesOf } from '../records/one-record.js'
import { parseQuery } from '../records/query-text.js'
import { RefusedRequest } from '../refusal.js'
import { beginReply } from './replies.js'

export interface ReadRequest {
  readonly monitor: Monitor
  readonly cache: Cache
  readonly query: URLSearchParams
  readonly signal: AbortSignal
}

/** @throws RefusedRequest if no node that is up runs the cache */
export function liveCacheNamed ({ caches }: Monitor, name: string): LiveCache {
  const cache = caches.get(name)
  if (cache !== undefined) return cache
  throw new RefusedRequest(404, `no reachable node runs the cache ${describe(name)}`)
}

/**
 * The node keeps every cache object that it creates, so unknown names must be rejected first.
 * @throws RefusedRequest
 */
export function cacheNamed (monitor: Monitor, name: string | null): Cache {
  liveCacheNamed(monitor, name ?? '')
  return monitor.node.inside.caches.get(name ?? '')
}

/** @throws RefusedRequest */
export function parsedJson (text: string, what: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    throw new RefusedRequest(400, `${what} must be JSON`)
  }
}

function positionIn (query: URLSearchParams): BrowsePosition | undefined {
  const shard = query.get('shard')
  return shard === null ? undefined : { shard: Number(shard), after: query.get('after') }
}

const keyIn = ({ cache, query }: ReadRequest): string =>
  checkKey(query.get('key'), readersOf(cache).limits)

export const READS = new Map<string, (asked: ReadRequest) => Promise<object>>([
  ['records', async ({ cache, query, signal }) => {
    const wish = { from: positionIn(query), isOneShard: query.has('only'), signal }
    const { records, next } = await browse(readersOf(cache), wish, limits)
    return { records: records.map(listedRecord), next }
  }],
  ['query', async ({ cache, query, signal }) => {
    const where = parseQuery(query.get('where') ?? '')
    const after = parsedJson(query.get('after') ?? 'null', 'after') as QueryPosition | null
    const page = { limit: limits.maxDashboardRecords, after, signal }
    const { records, next } = await readQueryPage(readersOf(cache), where, page)
    return { records: records.map(listedRecord), next: next && { after: JSON.stringify(next) } }
  }],
  ['record', asked => detailsOf(asked.monitor.node, asked.cache, keyIn(asked), asked.signal)],
  ['letter-caches', ({ monitor, cache, query, signal }) => {
    const nodes = [...monitor.caches.get(cache.name)?.nodes.keys() ?? []]
    return letterCachesOf(cache, nodes, query.get('group') ?? '', signal)
  }],
  ['letters', async ({ cache, query, signal }) => {
    const owner = { cache: query.get('of') ?? '', group: query.get('group') ?? '' }
    const { records, next } = await browse(readersOf(cache), {
      from: positionIn(query),
      keeps: ({ fields }) => isLetterOf(owner, fields),
      signal
    }, limits)
    return { records: records.map(listedLetter), next }
  }]
])

/**
 * Streams one line of JSON for each state of a record, and waits while the viewer is not reading.
 */
export async function streamChanges (asked: ReadRequest, response: ServerResponse): Promise<void> {
  const { monitor, cache, signal } = asked
  let last = ''
  for await (const state of statesOf(monitor.node, cache, keyIn(asked), signal)) {
    if (last === '') beginReply(response, 'application/x-ndjson', { 'x-accel-buffering': 'no' })
    const line = `${JSON.stringify(state)}\n`
    if (line !== last && !response.write(line)) await once(response, 'drain', { signal })
    last = line
  }
  response.end()
}
