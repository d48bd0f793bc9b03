/**
 * From a request to its answer. Stats are shared or cheap, and a connection carries one request,
 * so any viewer may ask for them. All else is work of which only so much is under way (SPEC W4).
 *
 *   /, /page/…                                            the files of the page
 *   /api/access                                           the rights of this viewer
 *   /api/overview, events, history, lag, placement, heat  stats
 *   /api/hot-keys                                         stats, if the viewer may read records
 *   /api/records, query, record, changes, letter…         if the viewer may read records
 *   /api/act                                              POST, with the admin token
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { errorCodeOf } from '../../engine/base/thrown.js'
import { limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import type { Monitor } from '../stats/monitor.js'
import type { EventLog } from '../stats/event-log.js'
import type { History } from '../stats/history.js'
import { RefusedRequest } from '../refusal.js'
import { assertOwnSite, assertRight, type AccessCheck, type Rights } from './access.js'
import { act, readAction, type DashboardAction } from './actions.js'
import { readPageFiles } from './page-files.js'
import { cacheNamed, liveCacheNamed, READS, streamChanges } from './reads.js'
import { beginReply, replyFailure, replyJson } from './replies.js'

export interface RouteParts {
  readonly access: AccessCheck
  readonly monitor: () => Monitor | undefined
  /** Why there is no node to show. */
  readonly absence: () => string
  readonly log: EventLog
  readonly histories: { readonly recent: History, readonly day: History }
  readonly onAction: (action: DashboardAction) => void
}

const KINDS_OF_WORK = {
  call: { most: limits.maxDashboardCalls, forMs: intervals.dashboardCallMs },
  stream: { most: limits.maxDashboardStreams, forMs: intervals.dashboardStreamMs }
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
