/**
 * Asks over two caches (SPEC P9). A request is a record of the first, and its answer the record of
 * the same key in the second. The key begins with the requester's name, which watches that prefix.
 *
 *   a request   written --no answer--> written again, ever more seldom --> answered, or timed out
 *
 * To write it again makes up for all that can be lost on the way: a responder that has answered
 * before only writes its answer again.
 */
import { randomUUID } from 'node:crypto'
import { checkFields, checkKey, type Fields, type Value } from '../../engine/base/values.js'
import { checkCall, unlessAborted, type CallOptions } from '../../engine/calls/call.js'
import { pauseUnlessAborted } from '../../engine/calls/on-abort.js'
import { describe } from '../../engine/checks/plain.js'
import { BusyError, ClosedError, MillpondError, TimeoutError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Timers } from '../../engine/ports.js'
import { handlerBackoffMs, intervals } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import { isRetryable } from '../../pubsub/requests/ask/request-client.js'
import type { WatchedBatch } from '../../pubsub/views/watch.js'
import { assertCounts, knownOptions } from '../common/options.js'
import type { OrderOptions } from '../mapping/concurrent-map.js'
import { checkCaches, RequestStream, type RequestCaches } from './request-caches.js'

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
    const { name = randomUUID(), timeoutMs = intervals.lookupTimeoutMs } = knownOptions(options, [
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
    if (this.counts.inFlight >= limits.maxOpenRequests) {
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
      const pauseMs = handlerBackoffMs(intervals.requestAgainMs, times)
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
