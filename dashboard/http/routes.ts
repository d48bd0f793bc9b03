/**
 * From a request to its answer. Figures are shared or cheap, and a connection carries one request,
 * so any viewer may ask for them. All else is work of which only so much is under way (SPEC W4).
 *
 *   /, /page/…                                    the files of the page
 *   /api/access                                   the rights of this viewer
 *   /api/overview, history, lag, placement, heat  figures
 *   /api/records, query, record, letters, changes with leave to read records
 *   /api/act                                      POST, with the admin token
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { errorCodeOf } from '../../engine/base/thrown.js'
import { limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import type { Observed } from '../figures/observed.js'
import type { RateHistory } from '../figures/rate-history.js'
import { RefusedRequest } from '../refusal.js'
import { assertOwnSite, assertRight, type AccessCheck, type Rights } from './access.js'
import { act, readAction, type DashboardAction } from './actions.js'
import { readPageFiles } from './page-files.js'
import { cacheNamed, READS, streamChanges } from './reads.js'
import { beginReply, replyFailure, replyJson } from './replies.js'

export interface RouteParts {
  readonly access: AccessCheck
  readonly observed: () => Observed | undefined
  /** Why there is no node to show. */
  readonly absence: () => string
  readonly histories: { readonly recent: RateHistory, readonly day: RateHistory }
  readonly onAction: (action: DashboardAction) => void
}

const KINDS_OF_WORK = {
  call: { most: limits.maxDashboardCalls, forMs: intervals.dashboardCallMs },
  stream: { most: limits.maxDashboardStreams, forMs: intervals.dashboardStreamMs }
}

export class Routes {
  readonly #underWay = { call: new Set<AbortController>(), stream: new Set<AbortController>() }
  readonly #usedSockets = new WeakSet<object>()
  #files: ReturnType<typeof readPageFiles> | undefined
  #isClosed = false

  constructor (private readonly parts: RouteParts) {}

  handle (request: IncomingMessage, response: ServerResponse): boolean {
    // The first answer ends its connection. Node.js would parse and keep all requests that are sent
    // behind it, for as long as a stream lasts, and let go of them in one turn.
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
    for (const work of [...this.#underWay.call, ...this.#underWay.stream]) work.abort()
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
    const observed = this.parts.observed()
    if (observed === undefined) throw new RefusedRequest(503, this.parts.absence())
    if (name === 'act') return await this.#act(observed, rights, request, response)
    const read = READS.get(name)
    if (read === undefined && name !== 'changes') {
      return await this.#figures(observed, name, query, response)
    }
    assertRight(rights, 'mayRead')
    const asked = { observed, query, cache: cacheNamed(observed, query.get('cache')) }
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

  async #figures (
    observed: Observed,
    name: string,
    query: URLSearchParams,
    response: ServerResponse
  ): Promise<void> {
    const { recent, day } = this.parts.histories
    if (name === 'overview') return replyJson(response, observed.overviewText)
    if (name === 'history') {
      return replyJson(response, (query.get('span') === 'day' ? day : recent).text)
    }
    if (!['lag', 'placement', 'heat'].includes(name)) {
      throw new RefusedRequest(404, 'the dashboard has no such path')
    }
    const cache = query.get('cache') ?? ''
    const [heat, groups] = [observed.heat.get(cache), observed.groups.get(cache)]
    if (heat === undefined || groups === undefined) {
      throw new RefusedRequest(404, 'this node does not run the cache: open one that does')
    }
    if (name === 'lag') return replyJson(response, groups.courseOf(query.get('group') ?? ''))
    if (name === 'placement') return replyJson(response, observed.cluster.holders(cache))
    const { bytes, spanMs, least } = await heat.sample()
    const headers = { 'x-span-ms': spanMs, 'x-least-shard': least }
    beginReply(response, 'application/octet-stream', headers).end(bytes)
  }

  async #act (
    observed: Observed,
    rights: Rights,
    request: IncomingMessage,
    response: ServerResponse
  ): Promise<void> {
    assertRight(rights, 'isAdmin')
    const posted = await readAction(request)
    await this.#bounded('call', response, async () => {
      const { action, cache, group } = posted
      this.parts.onAction({ action, cache, group, from: request.socket.remoteAddress })
      replyJson(response, await act(observed, posted))
    })
  }

  /** @param work its signal ends it when its time is over, or the viewer has gone */
  async #bounded (
    kind: keyof typeof KINDS_OF_WORK,
    response: ServerResponse,
    work: (signal: AbortSignal) => Promise<void>
  ): Promise<void> {
    const [{ most, forMs }, underWay] = [KINDS_OF_WORK[kind], this.#underWay[kind]]
    if (underWay.size >= most) {
      throw new RefusedRequest(429, `the node has ${most} ${kind}s of viewers under way: try again`)
    }
    const ending = new AbortController()
    const timer = setTimeout(() => ending.abort(), forMs).unref()
    // A response that waits behind another one hears nothing of the end of its connection.
    for (const each of [response, response.req.socket]) each.once('close', () => ending.abort())
    underWay.add(ending)
    try {
      await work(ending.signal)
    } catch (error) {
      if (errorCodeOf(error) !== 'ABORTED') throw error
      throw new RefusedRequest(504, `there was no answer within ${forMs / 1000} s`)
    } finally {
      underWay.delete(ending)
      clearTimeout(timer)
      ending.abort()
    }
  }
}
