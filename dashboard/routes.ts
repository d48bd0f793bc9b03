/**
 * Routes and answers the requests of the dashboard. Stats are shared or cheap, and a connection
 * carries only one request, so any viewer may request them. Reads of records and actions have a
 * concurrency limit (SPEC W4).
 *
 *   /, /page/…                                            the files of the page
 *   /api/access                                           the rights of this viewer
 *   /api/overview, events, history, lag, placement, heat  stats
 *   /api/hot-keys                                         stats, if the viewer may read records
 *   /api/records, query, record, changes, letter…         if the viewer may read records
 *   /api/act                                              POST, with the admin token
 */
import { once } from 'node:events'
import { readdir, readFile } from 'node:fs/promises'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createRequire } from 'node:module'
import { dirname, extname, join } from 'node:path'
import { promisify } from 'node:util'
import { gzip } from 'node:zlib'
import { errorCodeOf } from '../engine/base/thrown.js'
import { checkKey } from '../engine/base/values.js'
import { describe } from '../engine/checks/arguments.js'
import * as v from '../engine/checks/schema.js'
import { limits } from '../engine/limits.js'
import type { Cache } from '../node/cache/cache.js'
import { readQueryPage, type QueryPosition } from '../pubsub/client/queries.js'
import { assertOwnSite, assertRight, beginReply, readBody, RefusedRequest, replyFailure, replyJson,
  type AccessCheck, type Rights } from './http.js'
import { discardLetter, isLetterOf, letterCachesOf, listedLetter,
  replayLetter } from './records/dead-letters.js'
import { parseQuery } from './records/query-parser.js'
import { browse, detailsOf, listedRecord, readersOf, statesOf,
  type BrowsePosition } from './records/records.js'
import type { History, LiveCache } from './stats/collectors.js'
import type { EventLog } from './stats/event-log.js'
import type { Monitor } from './stats/monitor.js'

/* The requests that show keys and values: pages, queries, a record, its changes, dead letters. */

export interface ReadRequest {
  readonly monitor: Monitor
  readonly cache: Cache
  readonly query: URLSearchParams
  readonly signal: AbortSignal
}

/** @throws RefusedRequest if no node that is up runs the cache */
function liveCacheNamed ({ caches }: Monitor, name: string): LiveCache {
  const cache = caches.get(name)
  if (cache !== undefined) return cache
  throw new RefusedRequest(404, `no reachable node runs the cache ${describe(name)}`)
}

/**
 * The node keeps every cache object that it creates, so unknown names must be rejected first.
 * @throws RefusedRequest
 */
function cacheNamed (monitor: Monitor, name: string | null): Cache {
  liveCacheNamed(monitor, name ?? '')
  return monitor.node.inside.caches.get(name ?? '')
}

/** @throws RefusedRequest */
function parsedJson (text: string, what: string): unknown {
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

const READS = new Map<string, (asked: ReadRequest) => Promise<object>>([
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
async function streamChanges (asked: ReadRequest, response: ServerResponse): Promise<void> {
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

/* The actions, which need the admin token (SPEC W3). */

/** An action on the dashboard, for an audit log. It contains no record key. */
export interface DashboardAction {
  readonly action: 'pause' | 'resume' | 'preview' | 'reset' | 'replay' | 'discard'
  readonly cache: string
  readonly group: string
  /** The address of the viewer, or of the proxy in between. */
  readonly from: string | undefined
}

const ofGroup = { cache: v.string(), group: v.string() }
const PostedAction = v.variant('action', [
  v.object({ action: v.picklist(['pause', 'resume']), ...ofGroup }),
  v.object({
    action: v.picklist(['preview', 'reset']),
    ...ofGroup,
    to: v.union([v.picklist(['earliest', 'latest']), v.number()])
  }),
  v.object({
    action: v.picklist(['replay', 'discard']),
    ...ofGroup,
    letters: v.string(),
    key: v.string(),
    /** The version of the dead letter that the viewer has seen. */
    version: v.number()
  })
])
type PostedAction = v.InferOutput<typeof PostedAction>

/** The body of an action: a few names, and a key. */
export const MAX_DASHBOARD_BODY_BYTES = 8 * 1024

/** @throws RefusedRequest */
async function readAction (request: IncomingMessage): Promise<PostedAction> {
  const body = await readBody(request, MAX_DASHBOARD_BODY_BYTES)
  const parsed = v.safeParse(PostedAction, parsedJson(body.toString(), 'the body'))
  if (parsed.success) return parsed.output
  const [issue] = parsed.issues
  throw new RefusedRequest(400, `${v.getDotPath(issue) ?? 'the body'} must be ${issue.expected}`)
}

/**
 * An action continues if its viewer disconnects, because half a reset is worse than a whole one.
 */
async function act (monitor: Monitor, posted: PostedAction): Promise<object> {
  const { group } = posted
  const cache = cacheNamed(monitor, posted.cache)
  if ('key' in posted) {
    const letters = cacheNamed(monitor, posted.letters)
    if (posted.action === 'replay') return await replayLetter(cache, letters, posted)
    await discardLetter(letters, posted)
    return { outcome: 'discarded' }
  }
  if ('to' in posted && posted.action === 'preview') {
    return { lag: await cache.resetGroup(group, posted.to, { preview: true }) }
  }
  const unknown = new RefusedRequest(404, `${group} has no committed cursors in ${cache.name}`)
  if ('to' in posted) {
    // A reset would create the group, which holds back deletes for days.
    if (!(await cache.consumerGroups()).some(({ name }) => name === group)) throw unknown
    const lag = await cache.resetGroup(group, posted.to)
    monitor.groupChanged(cache.name, group, { lag })
    return { lag }
  }
  const isPause = posted.action === 'pause'
  if (!await cache[isPause ? 'pauseGroup' : 'resumeGroup'](group)) throw unknown
  const pausedShards = isPause ? readersOf(cache).router.shape.shards : 0
  monitor.groupChanged(cache.name, group, { pausedShards })
  return { pausedShards }
}

/*
 * The files of the page, which are served without a build step (SPEC W1). They are read and
 * compressed for the first viewer. A request path is looked up in a map, and never joined to a
 * folder.
 */

export interface PageFile {
  readonly type: string
  readonly plain: Buffer
  readonly gzipped: Buffer
}

const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.mjs': 'text/javascript; charset=utf-8',
  '.svg': 'image/svg+xml'
}

/**
 * Browsers cannot resolve package names. So each file that only re-exports a package is replaced by
 * that package's module, which lies next to the entry that Node.js resolves.
 */
const PACKAGED: Readonly<Record<string, readonly [name: string, module: string]>> = {
  'preact.mjs': ['preact', 'preact.mjs'],
  'htm.mjs': ['htm', 'htm.mjs']
}

async function readPageFile (folder: URL, name: string): Promise<PageFile> {
  const packaged = PACKAGED[name]
  const plain = await readFile(
    packaged === undefined
      ? new URL(name, folder)
      : join(dirname(createRequire(import.meta.url).resolve(packaged[0])), packaged[1])
  )
  return { type: TYPES[extname(name)] as string, plain, gzipped: await promisify(gzip)(plain) }
}

/** By the path of a request. */
export async function readPageFiles (): Promise<ReadonlyMap<string, PageFile>> {
  const folder = new URL('./page/', import.meta.url)
  const files = new Map<string, PageFile>()
  for (const name of await readdir(folder)) {
    if (TYPES[extname(name)] === undefined) continue
    files.set(name === 'index.html' ? '/' : `/page/${name}`, await readPageFile(folder, name))
  }
  return files
}

export interface RouteParts {
  readonly access: AccessCheck
  readonly monitor: () => Monitor | undefined
  /** Why there is no node to show. */
  readonly absence: () => string
  readonly log: EventLog
  readonly histories: { readonly recent: History, readonly day: History }
  readonly onAction: (action: DashboardAction) => void
}

/** Reads of records and actions that a dashboard has under way. Each may load a cold shard. */
const MAX_DASHBOARD_CALLS = 8
/** Records that a dashboard follows at a time. Each is a watch, and keeps a connection. */
export const MAX_DASHBOARD_STREAMS = 16
/** A read of records by a dashboard ends after this time. */
const DASHBOARD_CALL_MS = 10_000
/**
 * How long a dashboard follows a record before the page has to ask again, since the viewer may be
 * gone.
 */
const DASHBOARD_STREAM_MS = 300_000

const KINDS_OF_WORK = {
  call: { most: MAX_DASHBOARD_CALLS, forMs: DASHBOARD_CALL_MS },
  stream: { most: MAX_DASHBOARD_STREAMS, forMs: DASHBOARD_STREAM_MS }
}

export class Routes {
  readonly #running = { call: new Set<AbortController>(), stream: new Set<AbortController>() }
  readonly #usedSockets = new WeakSet<object>()
  #files: ReturnType<typeof readPageFiles> | undefined
  #isClosed = false

  constructor (private readonly parts: RouteParts) {}

  handle (request: IncomingMessage, response: ServerResponse): boolean {
    // The first response closes its connection. Node.js would parse and keep all requests that are
    // pipelined behind it for as long as a stream lasts, and then release them all in one turn of
    // the event loop.
    if (this.#usedSockets.has(request.socket)) {
      request.socket.destroy()
      return true
    }
    const [, path = '', query = ''] = /^([^?]*)\??(.*)$/s.exec(request.url ?? '') ?? []
    if (!/^\/(?:$|page\/|api\/)/.test(path)) return false
    this.#usedSockets.add(request.socket)
    this.#answer(path, new URLSearchParams(query), request, response)
      .catch((error: unknown) => replyFailure(response, error))
      .catch(() => response.destroy())
    return true
  }

  close (): void {
    this.#isClosed = true
    for (const work of [...this.#running.call, ...this.#running.stream]) work.abort()
  }

  async #answer (
    path: string,
    query: URLSearchParams,
    request: IncomingMessage,
    response: ServerResponse
  ): Promise<void> {
    const rights = this.parts.access(request.headers)
    const method = path === '/api/act' ? 'POST' : 'GET'
    if (request.method !== method) throw new RefusedRequest(405, `use ${method}`)
    if (!path.startsWith('/api/')) return await this.#file(path, request, response)
    assertOwnSite(request.headers)
    const name = path.slice('/api/'.length)
    if (name === 'access') return replyJson(response, rights)
    if (this.#isClosed) throw new RefusedRequest(503, 'the dashboard is closed')
    const monitor = this.parts.monitor()
    if (monitor === undefined) throw new RefusedRequest(503, this.parts.absence())
    if (name === 'act') return await this.#act(monitor, rights, request, response)
    const read = READS.get(name)
    if (read === undefined && name !== 'changes') {
      if (name === 'hot-keys') assertRight(rights, 'mayRead')
      return await this.#stats(monitor, name, query, response)
    }
    assertRight(rights, 'mayRead')
    const asked = { monitor, query, cache: cacheNamed(monitor, query.get('cache')) }
    await this.#bounded(read === undefined ? 'stream' : 'call', response, async signal => {
      if (read === undefined) await streamChanges({ ...asked, signal }, response)
      else replyJson(response, await read({ ...asked, signal }))
    })
  }

  async #file (path: string, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const files = await (this.#files ??= readPageFiles()).catch((error: unknown) => {
      this.#files = undefined
      throw error
    })
    const file = files.get(path)
    if (file === undefined) throw new RefusedRequest(404, 'the page has no such file')
    const isGzip = /\bgzip\b/.test(String(request.headers['accept-encoding']))
    beginReply(response, file.type, isGzip ? { 'content-encoding': 'gzip' } : {})
      .end(isGzip ? file.gzipped : file.plain)
  }

  async #stats (
    monitor: Monitor,
    name: string,
    query: URLSearchParams,
    response: ServerResponse
  ): Promise<void> {
    const { log, histories: { recent, day } } = this.parts
    const cache = query.get('cache') ?? ''
    switch (name) {
      case 'overview':
        return replyJson(response, monitor.overviewJson)
      case 'events':
        return replyJson(response, log.all)
      case 'history':
        return replyJson(response, (query.get('span') === 'day' ? day : recent).json)
      case 'lag':
        return replyJson(response, monitor.lagHistoryOf(cache, query.get('group') ?? ''))
      case 'placement':
        return replyJson(response, liveCacheNamed(monitor, cache).placement)
      case 'hot-keys':
        return replyJson(
          response,
          (await monitor.heatOf(cache, liveCacheNamed(monitor, cache))).keys
        )
      case 'heat': {
        const { bytes, firstShard, hasRates, unanswered } = await monitor.heatOf(
          cache,
          liveCacheNamed(monitor, cache)
        )
        const headers = {
          'x-first-shard': firstShard,
          'x-has-rates': String(hasRates),
          'x-unanswered-nodes': unanswered.length
        }
        return void beginReply(response, 'application/octet-stream', headers).end(bytes)
      }
      default:
        throw new RefusedRequest(404, 'the dashboard has no such path')
    }
  }

  async #act (
    monitor: Monitor,
    rights: Rights,
    request: IncomingMessage,
    response: ServerResponse
  ): Promise<void> {
    assertRight(rights, 'isAdmin')
    const posted = await readAction(request)
    await this.#bounded('call', response, async () => {
      const { action, cache, group } = posted
      this.parts.onAction({ action, cache, group, from: request.socket.remoteAddress })
      replyJson(response, await act(monitor, posted))
    })
  }

  /** @param work its signal is aborted at the timeout, or when the viewer disconnects */
  async #bounded (
    kind: keyof typeof KINDS_OF_WORK,
    response: ServerResponse,
    work: (signal: AbortSignal) => Promise<void>
  ): Promise<void> {
    const [{ most, forMs }, running] = [KINDS_OF_WORK[kind], this.#running[kind]]
    if (running.size >= most) {
      throw new RefusedRequest(
        429,
        `the node is already serving ${most} ${kind}s for viewers. Try again`
      )
    }
    const ending = new AbortController()
    const timer = setTimeout(() => ending.abort(), forMs).unref()
    // Listen on the socket too: a response that is queued behind another gets no 'close' event.
    for (const each of [response, response.req.socket]) each.once('close', () => ending.abort())
    running.add(ending)
    try {
      await work(ending.signal)
    } catch (error) {
      if (errorCodeOf(error) !== 'ABORTED') throw error
      throw new RefusedRequest(504, `there was no answer within ${forMs / 1000} s`)
    } finally {
      running.delete(ending)
      clearTimeout(timer)
      ending.abort()
    }
  }
}
