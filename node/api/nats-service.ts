/**
 * Serves the public API as a NATS service (ADR-32), on the node's own connection. No other file
 * imports the library for services.
 *
 * That library gets a stand-in for the connection, whose subscriptions belong to the node's
 * transport. So they are retried if the server refuses them, and replies go through the bounded
 * send buffer. On the real connection, one refusal would stop the service for good. The stand-in
 * also lets all endpoints of a cache share one subscription, because servers may limit them.
 */
import { ServiceErrorCodeHeader, ServiceErrorHeader, Svcm, type Service } from '@nats-io/services'
import { BadRequestError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Ports, Timer } from '../../engine/ports.js'
import type { HintPublisher } from '../../pubsub/hints.js'
import type { NatsAccess, PlainMessage } from '../../replication/nats/nats-transport.js'
import { apiSubjectsOf, mayAnswerOn, SERVICE_NAME,
  tokenFromEnd } from '../../replication/transport/subjects.js'
import type { Cache } from '../cache/cache.js'
import { consumerPartsOf, type ConsumerParts } from '../cache/internals.js'
import { readVersion } from '../observe/metrics.js'
import { Api, type ApiRequest } from './api.js'
import { isConsumerOperation, OPERATION_NAMES } from './schemas.js'
import { errorBodyOf, errorReply, OK, type ApiReply } from './wire.js'

export interface ApiHost {
  readonly cluster: string
  readonly node: string
  readonly limits: Limits
  readonly ports: Ports
  readonly caches: readonly HostedCache[]
}

export interface HostedCache {
  readonly cache: Cache
  readonly hints: HintPublisher
}

export interface ApiService {
  add(hosted: HostedCache): void
  remove(cache: string): void
  /** Requests in progress are still answered. */
  stop(): void
}

/** Room for the headers of an error, which count against `max_payload`. */
const HEADER_BYTES = 512
const MAX_HEADER_CHARS = 300
/** The default queue group of ADR-32. */
const QUEUE = 'q'
/**
 * Bytes of one request or reply of the public API, if `max_payload` of NATS allows that many.
 * Each is parsed or built in one turn.
 */
const MAX_API_MESSAGE_BYTES = 8 * 1024 * 1024

/** The most bytes of a request or reply on this connection. */
export function maxApiBytes (nats: NatsAccess): number {
  return Math.min(nats.maxPayload - HEADER_BYTES, MAX_API_MESSAGE_BYTES)
}

/** @throws the errors of NatsAccess.request */
export async function requestApi (
  nats: NatsAccess,
  subject: string,
  body: Uint8Array,
  timeoutMs: number
): Promise<ApiReply> {
  const { data, headers } = await nats.request(subject, body, timeoutMs)
  if (headers?.has(ServiceErrorCodeHeader) !== true) return { status: OK, body: data }
  const status = Number(headers.get(ServiceErrorCodeHeader))
  return { status, body: data, problem: headers.get(ServiceErrorHeader) }
}

export function serveApi (nats: NatsAccess, host: ApiHost): ApiService {
  const { cluster, node, limits, ports } = host
  const subjects = apiSubjectsOf(cluster)
  const api = new Api({
    node,
    limits,
    ports,
    caches: [],
    maxBytes: () => maxApiBytes(nats),
    forward: (to, { cache, operation, group = '', body }, timeoutMs) =>
      requestApi(nats, subjects.forwarded(to, cache, operation, group), body, timeoutMs)
  })
  const link = new ServiceLink(nats)
  const answer = async (message: PlainMessage, request: Omit<ApiRequest, 'body'>) => {
    const reply = await api.handle({ ...request, body: message.data })
    link.respond(message, reply)
    return reply
  }
  link.listen(subjects.forwarded(node, '*', '*', '*'), undefined, message => {
    const [cache = '', operation = '', group] = message.subject.split('.').slice(-3)
    if (!isConsumerOperation(operation)) return
    void answer(message, { cache, operation, group, isForwarded: true })
  })
  /** By cache, the function that stops serving it. */
  const served = new Map<string, () => void>()
  const serve = ({ cache, hints }: HostedCache): void => {
    api.add(cache)
    const drain = link.listenForEndpoints(subjects.call(cache.name, '>'))
    const stopNotifying = notifyOfChanges(nats, subjects.changed(cache.name), cache, hints)
    served.set(cache.name, () => {
      drain()
      stopNotifying()
    })
  }

  const stats = new Map<string, EndpointStats>()
  const addEndpoints = (service: Service): void => {
    for (const cache of served.keys()) {
      for (const operation of OPERATION_NAMES) {
        const hasGroup = isConsumerOperation(operation)
        const subject = subjects.call(cache, operation, hasGroup ? '*' : undefined)
        const counted = stats.getOrInsert(subject, { num_errors: 0, processing_time: 0 })
        const handle = async (message: PlainMessage): Promise<void> => {
          const begunMs = ports.clock.monotonicMs()
          const group = hasGroup ? tokenFromEnd(message.subject, 0) : undefined
          const { status } = await answer(message, { cache, operation, group })
          counted.processing_time += Math.round((ports.clock.monotonicMs() - begunMs) * 1e6)
          if (status === OK) return
          counted.num_errors++
          // The message may name a key, and anyone who may list services can read the stats.
          counted.last_error = `status ${status}`
        }
        service.addEndpoint(`${cache}-${operation}`, {
          subject,
          metadata: { cache, operation },
          handler: (_, message) => void handle(message)
        })
      }
    }
  }
  // The library cannot remove an endpoint, so each change of the caches registers a new service.
  const announce = (): void =>
    void new Svcm(link.newConnection()).add({
      name: SERVICE_NAME,
      version: readVersion(),
      queue: QUEUE,
      description: 'Writes, reads and consumer groups of Millpond caches, in JSON',
      metadata: { cluster, node },
      statsHandler: async endpoint => showStats(endpoint, stats.get(endpoint.subject))
    }).then(addEndpoints)

  // These come before the subscriptions for discovery, which are then the first to give way.
  for (const hosted of host.caches) serve(hosted)
  announce()
  return {
    add (hosted) {
      link.stopDiscovery()
      serve(hosted)
      announce()
    },
    remove (cache) {
      served.get(cache)?.()
      served.delete(cache)
      api.remove(cache)
      announce()
    },
    stop () {
      link.drain()
      api.close()
      for (const stop of served.values()) stop()
    }
  }
}

/** In the names and units of ADR-32. */
interface EndpointStats {
  num_errors: number
  processing_time: number
  last_error?: string
}

/**
 * The library measures only the synchronous part of a handler, and has no call to report the rest.
 * So its counters are overwritten just before it reads them.
 */
function showStats (endpoint: object, counted: EndpointStats | undefined): undefined {
  const { stats } = endpoint as { readonly stats: { readonly num_requests: number } }
  const average = Math.round((counted?.processing_time ?? 0) / Math.max(1, stats.num_requests))
  Object.assign(stats, counted, { average_processing_time: average })
}

/** The subscriptions and replies of the service. */
class ServiceLink {
  readonly #drains = new Set<() => void>()
  readonly #discovery: Array<() => void> = []
  /** By subject, which ends with `*` if it has a consumer group. */
  readonly #endpoints = new Map<string, (message: PlainMessage) => void>()
  #isDrained = false

  constructor (private readonly nats: NatsAccess) {}

  /**
   * A message is dropped if its reply would go to a subject that the sender may be denied.
   * @returns a function that drains the subscription
   */
  listen (
    pattern: string,
    queue: string | undefined,
    handle: (it: PlainMessage) => void
  ): () => void {
    if (this.#isDrained) return () => {}
    const drain = this.nats.listen(pattern, queue, message => {
      if (mayAnswerOn(message.reply ?? '', message.subject)) handle(message)
    })
    const drainOnce = (): void => {
      if (this.#drains.delete(drainOnce)) void drain()
    }
    this.#drains.add(drainOnce)
    return drainOnce
  }

  listenForEndpoints (pattern: string): () => void {
    return this.listen(pattern, QUEUE, message => {
      const { subject, reply = '' } = message
      const handle = this.#endpoints.get(subject) ??
        this.#endpoints.get(`${subject.slice(0, subject.lastIndexOf('.'))}.*`)
      if (handle !== undefined) return handle(message)
      if (reply === '') return // The pattern also matches the notifications of changes.
      const problem = 'the subject must end with an operation, followed by a group only if the ' +
        'operation is one of a consumer'
      this.respond(message, errorReply(errorBodyOf(new BadRequestError(problem))))
    })
  }

  respond ({ reply }: PlainMessage, { status, body, problem = '' }: ApiReply): void {
    if (reply === undefined || reply === '') return
    const headers = status === OK ? undefined : {
      [ServiceErrorHeader]: problem.slice(0, MAX_HEADER_CHARS).replaceAll(/[^ -~]/g, '?'),
      [ServiceErrorCodeHeader]: String(status)
    }
    this.nats.send(reply, body, headers)
  }

  drain (): void {
    this.#isDrained = true
    for (const drain of this.#drains) drain()
  }

  stopDiscovery (): void {
    for (const drain of this.#discovery.splice(0)) drain()
  }

  /**
   * The part of a connection that the library uses. It never closes, so only `drain` or the next
   * call stops it.
   */
  newConnection (): ConstructorParameters<typeof Svcm>[0] {
    this.stopDiscovery()
    const closed = new Promise<void>(() => {})
    type Options = { queue?: string, callback: (error: null, message: object) => unknown }
    const subscribe = (pattern: string, { queue = '', callback }: Options): object => {
      const handle = (message: PlainMessage): void => {
        const { subject, reply, data } = message
        const respond = (json: string | Uint8Array): void =>
          this.respond(message, { status: OK, body: Buffer.from(json) })
        callback(null, { subject, reply, data, respond })
      }
      if (queue === QUEUE) this.#endpoints.set(pattern, handle)
      else this.#discovery.push(this.listen(pattern, undefined, handle))
      return { closed }
    }
    return { closed: () => closed, subscribe } as unknown as ConstructorParameters<typeof Svcm>[0]
  }
}

/** Change notifications of the public API are collected for this long. */
const API_NOTIFY_MS = 50

/**
 * Publishes the placement groups that have changed on this node. Like hints, these may be lost.
 * @returns a function that stops it
 */
function notifyOfChanges (
  nats: NatsAccess,
  subject: string,
  cache: Cache,
  hints: HintPublisher
): () => void {
  const { ports, readers: { router } } = consumerPartsOf.get(cache) as ConsumerParts
  const changed = new Set<number>()
  let timer: Timer | undefined
  const publish = (): void => {
    timer = undefined
    const placementGroups = [...changed]
    changed.clear()
    // A node without the permissions for the API would get an error for each message.
    if (!nats.isApiRefused) nats.send(subject, Buffer.from(JSON.stringify({ placementGroups })))
  }
  hints.onHint = shards => {
    for (const shard of shards) changed.add(router.topology.groupOf(shard))
    timer ??= ports.timers.after(API_NOTIFY_MS, publish)
  }
  return () => {
    hints.onHint = undefined
    timer?.cancel()
  }
}
