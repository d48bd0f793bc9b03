/**
 * Request and response over two caches (SPEC P9). A request is a record in the first cache, and its
 * response is the record with the same key in the second. The key begins with the name of the
 * requester, which watches that prefix.
 *
 * The requester rewrites its request with exponential backoff until it gets a response or times
 * out. That makes up for any loss on the way. A responder is a member of a consumer group. It looks
 * for a stored response first, so for a repeated request it writes that response again without
 * calling its function.
 */
import { randomUUID } from 'node:crypto'
import { backoffMs } from '../engine/async/backoff.js'
import { checkCall, pauseUnlessAborted, unlessAborted,
  type CallOptions } from '../engine/async/call.js'
import { VERSION_UNITS_PER_MS } from '../engine/base/hlc.js'
import { messageOf } from '../engine/base/thrown.js'
import { checkFields, checkKey, type Fields, type Value } from '../engine/base/values.js'
import type { Change } from '../engine/changes.js'
import { describe, isPlainObject } from '../engine/checks/arguments.js'
import { assertFunction, knownOptions } from '../engine/checks/options.js'
import { BusyError, ClosedError, ConfigError, MillpondError,
  TimeoutError } from '../engine/errors.js'
import { limits } from '../engine/limits.js'
import type { Clock, Ports, Timers } from '../engine/ports.js'
import { intervals } from '../engine/timing.js'
import type { Cache } from '../node/cache/cache.js'
import { isRetryable } from '../pubsub/client/request-client.js'
import type { HandleOptions, Handling } from '../pubsub/consumer/handle.js'
import type { WatchedBatch } from '../pubsub/consumer/watch.js'
import type { WriteConcern } from '../replication/deltas/write-concern.js'
import { assertCounts, partsOfCache, type StreamCallback } from './common.js'
import { ConcurrentMap, ORDER_OPTIONS, LOOKUP_TIMEOUT_MS,
  type OrderOptions } from './streams/async-map.js'

export interface RequestCaches {
  /** The cache of requests. Its records are `{ request, leftMs }`. */
  readonly requests: Cache
  /**
   * The cache of responses. Its records are `{ answer: { response } }` or `{ answer: { error } }`.
   */
  readonly responses: Cache
}

/** @throws TypeError, ConfigError */
function checkCaches (
  given: RequestCaches,
  where: string
): RequestCaches & { ports: Ports } {
  const { requests, responses } = knownOptions(given, ['requests', 'responses'], where)
  partsOfCache(responses, where)
  const { ports } = partsOfCache(requests, where)
  if (requests === responses) {
    throw new ConfigError('requests and responses must be two different caches')
  }
  return { requests, responses, ports }
}

class RequestStream extends ConcurrentMap<Fields, { request: Fields, response: Value }> {
  readonly counts = this.counters
  readonly #ending = new AbortController()

  constructor (
    private readonly ask: (fields: Fields, signal: AbortSignal) => Promise<Value>,
    options: OrderOptions<Fields>
  ) {
    super(knownOptions(options, ORDER_OPTIONS, 'stream'))
  }

  override _destroy (error: Error | null, destroyed: StreamCallback): void {
    this.#ending.abort()
    destroyed(error)
  }

  protected async resultOf (request: Fields): Promise<{ request: Fields, response: Value }> {
    return { request, response: await this.ask(request, this.#ending.signal) }
  }
}

export interface RequesterOptions {
  /**
   * The requester's name. Reuse the name of an earlier process to get the responses to its `id`s.
   * Default: a random name.
   */
  readonly name?: string
  /** The default timeout of a request, in milliseconds. Default: 10,000. */
  readonly timeoutMs?: number
}

export interface RequestOptions extends CallOptions {
  /**
   * If an earlier request had the same requester name and id, its stored response is returned.
   * Default: a new id.
   */
  readonly id?: string
}

/** The function of a responder has thrown. */
export class ResponderError extends MillpondError {
  constructor (reason: string) {
    super('RESPONDER_FAILED', `the responder failed: ${reason}`, {
      changed: 'maybe',
      retryable: false
    })
  }
}

/** The abort reason. Without one, each abort would create an error with a stack. */
const REQUEST_ENDED = 'the request has ended'

/** Receives the response record, or the error that explains why none will come. */
type AnswerWaiter = (outcome: Fields | Error) => void

/** Requests of one requester that wait for their answers. Each begins with a write. */
const MAX_OPEN_REQUESTS = 8192
/** An unanswered request is written again after this long, and then at growing intervals. */
const REQUEST_AGAIN_MS = 1000

export class Requester {
  /** `late` counts responses that nobody waited for, because they came after a timeout or twice. */
  readonly counts = { answered: 0, timedOut: 0, repeated: 0, late: 0, inFlight: 0 }
  readonly #requests: Cache
  readonly #timers: Timers
  readonly #prefix: string
  readonly #timeoutMs: number
  readonly #answers: AsyncGenerator<WatchedBatch, void, undefined>
  readonly #waiting = new Map<string, Set<AnswerWaiter>>()
  #end: Error | undefined

  /** @throws TypeError, ConfigError; ClosedError */
  constructor (caches: RequestCaches, options: RequesterOptions = {}) {
    const { requests, responses, ports } = checkCaches(caches, 'a Requester')
    const { name = randomUUID(), timeoutMs = LOOKUP_TIMEOUT_MS } = knownOptions(options, [
      'name',
      'timeoutMs'
    ], 'Requester')
    assertCounts({ timeoutMs })
    checkCall({ timeoutMs })
    this.#requests = requests
    this.#timers = ports.timers
    this.#prefix = `${encodeURIComponent(checkKey(name, limits))}/`
    this.#timeoutMs = timeoutMs
    this.#answers = responses.watch({ prefix: this.#prefix })
    this.#listen().catch((error: unknown) => this.#endWith(error as Error))
  }

  /**
   * Sends a request.
   * @returns what the responder's function returned, or null
   * @throws rejects with TimeoutError or AbortedError (the request may still be handled),
   *   ResponderError, BusyError, ClosedError, and the errors of `put` for invalid arguments
   */
  async request (fields: Fields, options: RequestOptions = {}): Promise<Value> {
    const { id = randomUUID(), timeoutMs = this.#timeoutMs, signal } = knownOptions(options, ['id',
      'timeoutMs', 'signal'], 'request')
    assertCounts({ timeoutMs })
    checkCall(options)
    const key = this.#prefix + checkKey(id, limits)
    const record = checkFields({ request: checkFields(fields, limits) }, limits)
    if (this.#end !== undefined) throw this.#end
    if (this.counts.inFlight >= MAX_OPEN_REQUESTS) {
      throw new BusyError(
        `${this.counts.inFlight} requests are already waiting for responses. Make fewer ` +
          'requests at a time'
      )
    }
    let settle: AnswerWaiter = () => {}
    const outcome = new Promise<Fields | Error>(resolve => settle = resolve)
    const [waiters, over] = [this.#waiting.get(key) ?? new Set<AnswerWaiter>(),
      new AbortController()]
    this.#waiting.set(key, waiters.add(settle))
    const timer = this.#timers.after(timeoutMs, () => {
      this.counts.timedOut++
      settle(new TimeoutError(`request ${describe(id)}`, timeoutMs))
    })
    this.counts.inFlight++
    if (signal?.aborted !== true) this.#send(key, record, timeoutMs, over.signal).catch(settle)
    try {
      const result = await unlessAborted(outcome, signal, 'maybe')
      if (result instanceof Error) throw result
      this.counts.answered++
      const { error, response = null } = (result['answer'] ?? {}) as Fields
      if (typeof error === 'string') throw new ResponderError(error)
      return response
    } finally {
      timer.cancel()
      over.abort(REQUEST_ENDED)
      this.counts.inFlight--
      if (waiters.delete(settle) && waiters.size === 0) this.#waiting.delete(key)
    }
  }

  /**
   * A Transform that takes the fields of requests, and emits `{ request, response }`.
   * @throws the errors of AsyncMap
   */
  stream (options: OrderOptions<Fields> = {}): RequestStream {
    return new RequestStream((fields, signal) => this.request(fields, { signal }), options)
  }

  /** Rejects pending requests with ClosedError. Closing the node or client does that too. */
  async close (): Promise<void> {
    this.#endWith(new ClosedError('the requester', 'maybe'))
    await this.#answers.return()
  }

  /** The record expires at the request's timeout, so that no responder starts on it later. */
  async #send (key: string, record: Fields, leftMs: number, over: AbortSignal): Promise<void> {
    for (let times = 1; leftMs > 0 && !over.aborted; times++) {
      if (times > 1) this.counts.repeated++
      const pauseMs = backoffMs(times, REQUEST_AGAIN_MS, intervals.maxHandlerBackoffMs)
      const paused = pauseUnlessAborted(this.#timers, pauseMs, over)
      try {
        await this.#requests.put(
          key,
          { ...record, leftMs },
          { ttlMs: leftMs, timeoutMs: Math.min(pauseMs, leftMs) }
        )
      } catch (error) {
        if (!isRetryable(error)) throw error
      }
      await paused
      leftMs -= pauseMs
    }
  }

  async #listen (): Promise<void> {
    for await (const { changes } of this.#answers) {
      for (const { key, deleted, fields } of changes) {
        if (deleted) continue
        const waiters = this.#waiting.get(key)
        if (waiters === undefined) this.counts.late++
        for (const settle of waiters ?? []) settle(fields)
      }
    }
    this.#endWith(new ClosedError('the requester', 'maybe'))
  }

  #endWith (error: Error): void {
    const first = this.#end ??= error
    for (const waiters of this.#waiting.values()) for (const settle of waiters) settle(first)
  }
}

/**
 * Answers a request. If it throws, the requester gets the error's message, also when it repeats the
 * request. `key` is the same for all copies of a request. `signal` works as in a handler of
 * `handle`.
 */
export type Respond = (
  request: Fields,
  call: { readonly key: string, readonly signal: AbortSignal }
) => Value | undefined | Promise<Value | undefined>

export interface ResponderOptions extends Pick<HandleOptions, 'member' | 'signal'> {
  /** Responders of the same consumer group share the requests. Default: 'responders'. */
  readonly group?: string
  /** Calls of the function at a time, 1 to 10,000. Default 64. */
  readonly concurrency?: number
  /** How long a response is kept for a repeated request, in milliseconds. Default: 600,000. */
  readonly rememberMs?: number
  /** The write concern of responses. Default: 'in-sync'. */
  readonly ack?: WriteConcern
}

/** The default time that an answer is kept for a repeated request. */
const ANSWER_MEMORY_MS = 600_000

export class Responder {
  /**
   * `repeated` counts requests answered from the cache, and `failed` those whose function threw.
   */
  readonly counts = { answered: 0, failed: 0, repeated: 0, expired: 0 }
  /** Settles like `ended` of `cache.handle`. */
  readonly ended: Promise<void>
  readonly #requests: Cache
  readonly #responses: Cache
  readonly #clock: Clock
  readonly #respond: Respond
  readonly #writing: { readonly ttlMs: number, readonly ack: WriteConcern }
  readonly #handling: Handling
  /** Responses by request record, kept for the next attempt in case their put fails. */
  readonly #unwritten = new WeakMap<Fields, Fields>()

  /** @throws TypeError, ConfigError; ClosedError */
  constructor (caches: RequestCaches, options: ResponderOptions, respond: Respond) {
    const { requests, responses, ports } = checkCaches(caches, 'a Responder')
    const { rememberMs = ANSWER_MEMORY_MS, ack = 'in-sync', ...handling } = knownOptions(
      options,
      ['group', 'member', 'signal', 'concurrency', 'rememberMs', 'ack'],
      'Responder'
    )
    assertCounts({ rememberMs })
    assertFunction('the last argument of a Responder', respond)
    this.#requests = requests
    this.#responses = responses
    this.#clock = ports.clock
    this.#respond = respond
    this.#writing = { ttlMs: rememberMs, ack }
    void responses.putMany([], this.#writing) // validates the options of the later puts
    // It keeps no copy of the requests, so a reset leaves it nothing to remove.
    const usual = { group: 'responders', concurrency: 64, onReset: () => {} }
    this.#handling = requests.handle(
      { ...usual, ...handling, attempts: limits.maxHandlerCalls },
      (change, { signal }) => this.#answer(change, signal)
    )
    this.ended = this.#handling.ended
  }

  /**
   * Answers the requests that it has read, and leaves its group.
   * @returns `ended`
   */
  drain (): Promise<void> {
    return this.#handling.drain()
  }

  /** Throws only if a cache call fails or the handling is aborted. The request is then retried. */
  async #answer (change: Change, signal: AbortSignal): Promise<void> {
    const { key, fields, fields: { request } } = change
    if (!isPlainObject(request)) return // it has expired
    let record = await this.#responses.get(key, { signal }) ?? this.#unwritten.get(fields)
    if (record !== undefined) this.counts.repeated++
    else if (await this.#hasExpired(change, signal)) {
      this.counts.expired++
      return
    } else {
      const fromMs = this.#clock.monotonicMs()
      this.#unwritten.set(fields, record = await this.#call(request, key, signal))
      // The shard may have moved during a long call. If the next responder has answered, keep its
      // response.
      const isLong = this.#clock.monotonicMs() - fromMs >= REQUEST_AGAIN_MS
      if (isLong) record = await this.#responses.get(key, { signal }) ?? record
    }
    await this.#responses.put(key, record, this.#writing)
  }

  /**
   * Whether the request expired while it waited here. The local clock may be wrong, so a replica
   * decides.
   */
  async #hasExpired ({ key, version, fields }: Change, signal: AbortSignal): Promise<boolean> {
    const endMs = version / VERSION_UNITS_PER_MS + Number(fields['leftMs'])
    return this.#clock.wallMs() >= endMs && !await this.#requests.has(key, { signal })
  }

  /** @returns the response record. It has a single field, so that two responses cannot merge */
  async #call (request: Fields, key: string, signal: AbortSignal): Promise<Fields> {
    try {
      const response = await this.#respond(request, { key, signal }) ?? null
      const record = checkFields({ answer: { response } }, limits)
      this.counts.answered++
      return record
    } catch (error) {
      if (signal.aborted) throw error // the next responder takes it
      this.counts.failed++
      return { answer: { error: messageOf(error).toWellFormed() } }
    }
  }
}
