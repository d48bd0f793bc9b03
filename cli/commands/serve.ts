/**
 * `millpond serve`: the public API over HTTP. A call is passed to the NATS service of the nodes as
 * it is, so any number of these servers can stand behind one load balancer. Only watches run here
 * (watch-events.ts).
 *
 * No web page of another site can drive it. A call needs the content type of JSON, which a browser
 * sends only after a preflight that is never granted. DNS rebinding shows in the `Host` header.
 */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { BlockList, isIP } from 'node:net'
import { assertOwnSite, beginReply, checkAccess, JSON_TYPE, readBody, RefusedRequest,
  type AccessCheck, type ServerNames } from '../../dashboard/http.js'
import { unlessAborted } from '../../engine/async/call.js'
import { describe, isToken } from '../../engine/checks/arguments.js'
import { BadRequestError, BusyError, ConfigError } from '../../engine/errors.js'
import { limits as usualLimits, type Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import { maxApiBytes, requestApi } from '../../node/api/nats-service.js'
import { openApiDocument } from '../../node/api/openapi.js'
import { isConsumerOperation, OPERATION_NAMES } from '../../node/api/schemas.js'
import { API_COMMIT_MS } from '../../node/api/session.js'
import { errorBodyOf, errorReply, OK, okReply, parseBody,
  type ApiReply } from '../../node/api/wire.js'
import type { MillpondClient } from '../../node/client.js'
import { listedNames } from '../../node/config.js'
import { listen } from '../../node/observe/metrics-server.js'
import { checkGroup } from '../../pubsub/consumer/options.js'
import { natsAccessOf, type NatsAccess } from '../../replication/nats/nats-transport.js'
import { apiSubjectsOf, tokenOfGroup } from '../../replication/transport/subjects.js'
import { withClient, type ClusterFlags } from '../client.js'
import { readTokenFile } from '../command-settings.js'
import { EXIT } from '../failure.js'
import { writeNdjson, writeText } from '../output.js'
import { onInterrupt } from '../terminal.js'
import { WatchEvents } from './watch-events.js'

export interface ServeFlags extends ClusterFlags {
  readonly port: number
  readonly listen: string
  readonly tokenFile?: string
  readonly hosts?: string
  readonly json?: boolean
}

const NAMES: ServerNames = {
  server: 'the API',
  token: 'the token',
  owner: 'this server',
  hostsFlag: '--hosts'
}

const CODE_OF_STATUS: ReadonlyMap<number, string> = new Map([[401, 'PERMISSION_DENIED'], [403,
  'PERMISSION_DENIED'], [413, 'LIMIT_EXCEEDED']])

export async function runServe (flags: ServeFlags): Promise<number> {
  const access = accessOf(flags)
  let nats: NatsAccess | undefined
  const serve = async (client: MillpondClient): Promise<void> => {
    const api = new HttpApi(flags, access, client, nats as NatsAccess)
    const server = createServer((request, response) => void api.handle(request, response))
    server.maxConnections = (flags.limits ?? usualLimits).maxHttpApiConnections
    const listening = await listen(server, flags.listen, flags.port, 'the API')
    const [interrupt, url] = [onInterrupt(), listening.origin]
    try {
      await (flags.json === true ? writeNdjson([{ url }]) : writeText(`serving ${url}\n`))
      await unlessAborted(new Promise(() => {}), interrupt.signal, 'no').catch(() => {})
      server.close()
      await api.finish()
    } finally {
      interrupt.end()
      await listening.close()
    }
  }
  await withClient(flags, serve, {
    onInside: ({ messenger }) => void (nats = natsAccessOf(messenger.transport))
  })
  return EXIT.ok
}

/** @throws ConfigError */
function accessOf ({ listen: address, tokenFile, hosts }: ServeFlags): AccessCheck {
  if (tokenFile === undefined && !isLoopback(address)) {
    throw new ConfigError(
      `--listen ${describe(address)} is not a loopback address, so others could read and write ` +
        'all records. Give --token-file too'
    )
  }
  return checkAccess({
    hosts: listedNames(hosts ?? []),
    ...tokenFile !== undefined && { adminToken: readTokenFile(tokenFile, '--token-file') }
  }, NAMES)
}

function isLoopback (address: string): boolean {
  const loopback = new BlockList()
  loopback.addSubnet('127.0.0.0', 8)
  loopback.addAddress('::1', 'ipv6')
  return address === 'localhost' || loopback.check(address, isIP(address) === 6 ? 'ipv6' : 'ipv4')
}

class HttpApi {
  readonly #limits: Limits
  readonly #subjects: ReturnType<typeof apiSubjectsOf>
  readonly #openApi: ApiReply
  readonly #watches: WatchEvents
  readonly #calls = new Set<Promise<unknown>>()
  #requestBytes = 0

  constructor (
    { cluster, limits = usualLimits }: ClusterFlags,
    private readonly access: AccessCheck,
    private readonly client: MillpondClient,
    private readonly nats: NatsAccess
  ) {
    this.#limits = limits
    this.#subjects = apiSubjectsOf(cluster)
    this.#openApi = okReply(JSON.stringify(openApiDocument(limits)))
    this.#watches = new WatchEvents()
  }

  /** Never rejects. */
  async handle (request: IncomingMessage, response: ServerResponse): Promise<void> {
    const reply = await this.#route(request, response).catch(replyToFailure)
    if (reply === undefined) return
    // After a refusal the body may be unread, so the connection is not reused.
    const headers = reply.status === OK ? { connection: 'keep-alive' } : {}
    beginReply(response, JSON_TYPE, headers, reply.status).end(reply.body)
  }

  /** Lets the calls in progress finish for a while, so that their clients learn the outcome. */
  async finish (): Promise<void> {
    const timeout = AbortSignal.timeout(API_COMMIT_MS)
    await unlessAborted(Promise.allSettled(this.#calls), timeout, 'no').catch(() => {})
    await new Promise(resolve => setImmediate(resolve)) // lets their replies be written
  }

  /** @returns undefined if it has answered with a stream */
  async #route (request: IncomingMessage, response: ServerResponse): Promise<ApiReply | undefined> {
    const { headers, method, url = '' } = request
    const { hasToken, isAdmin } = this.access(headers)
    assertOwnSite(headers, NAMES)
    if (hasToken && !isAdmin) {
      throw new RefusedRequest(401, 'send the token in the header "Authorization: Bearer <token>"')
    }
    const [, path = '', query] = /^([^?]*)\??(.*)$/s.exec(url) ?? []
    if (path === '/openapi.json') {
      assertMethod(method, 'GET')
      return this.#openApi
    }
    const [, cache = '', name = '', group] = /^\/v1\/([^/]+)\/(\w+)(?:\/([^/]+))?$/.exec(path) ?? []
    const isKnown = name === 'watch' || OPERATION_NAMES.some(it => it === name)
    if (!isKnown || isConsumerOperation(name) !== (group !== undefined)) {
      throw new RefusedRequest(404, `there is no path ${describe(path)}. See /openapi.json`)
    }
    if (!isToken(cache)) throw new RefusedRequest(404, `there is no cache ${describe(cache)}`)
    if (name === 'watch') {
      assertMethod(method, 'GET')
      if (!this.client.caches.includes(cache)) {
        throw new RefusedRequest(404, `no reachable node runs the cache ${describe(cache)}`)
      }
      const lastId = headers['last-event-id']?.toString()
      await this.#watches.stream(this.client.cache(cache), query ?? '', lastId, response)
      return undefined
    }
    assertMethod(method, 'POST')
    if (!/^application\/json\s*(?:;|$)/i.test(headers['content-type'] ?? '')) {
      throw new RefusedRequest(415, 'send the header "Content-Type: application/json"')
    }
    const subject = this.#subjects.call(cache, name, group && this.#groupToken(group))
    const call = this.#call(subject, request)
    this.#calls.add(call)
    return await call.finally(() => this.#calls.delete(call))
  }

  #groupToken (segment: string): string {
    let group: string
    try {
      group = decodeURIComponent(segment)
    } catch {
      throw new BadRequestError(`the consumer group ${describe(segment)} is not URL-encoded`)
    }
    checkGroup(group, this.#limits)
    return tokenOfGroup(group)
  }

  async #call (subject: string, request: IncomingMessage): Promise<ApiReply> {
    const maxBytes = maxApiBytes(this.nats)
    const bytes = Math.min(maxBytes, Number(request.headers['content-length'] ?? 0))
    if (this.#requestBytes + bytes > this.#limits.maxApiRequestBytes) {
      throw new BusyError('this server has too many requests in progress. Try again shortly')
    }
    this.#requestBytes += bytes
    try {
      const body = await readBody(request, maxBytes)
      return await requestApi(this.nats, subject, body, timeoutOf(body))
    } finally {
      this.#requestBytes -= bytes
    }
  }
}

/** How long `millpond serve` waits for a reply, beyond the time that the request names. */
const HTTP_CALL_MS = 15_000

/** How long the nodes may take. A body is parsed only if it may ask for more than the default. */
function timeoutOf (body: Buffer): number {
  const { waitMs, timeoutMs } = (body.includes('Ms"') ? parseBody(body) : {}) as Record<
    string,
    unknown
  >
  const askedMs = Math.max(0, Number(waitMs ?? timeoutMs) || 0)
  return HTTP_CALL_MS + Math.min(askedMs, intervals.maxMemberAwayMs)
}

function assertMethod (method: string | undefined, wanted: string): void {
  if (method !== wanted) throw new RefusedRequest(405, `this path takes the method ${wanted}`)
}

function replyToFailure (thrown: unknown): ApiReply {
  if (thrown instanceof RefusedRequest) {
    const { status, message } = thrown
    const code = CODE_OF_STATUS.get(status) ?? 'BAD_REQUEST'
    return errorReply({ code, message, changed: 'no', retryable: false }, status)
  }
  const error = errorBodyOf(thrown)
  // The request may have had an increment without an id, which must not be repeated.
  return errorReply(error.changed === 'no' ? error : { ...error, retryable: false })
}
