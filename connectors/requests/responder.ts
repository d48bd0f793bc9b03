import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { messageOf } from '../../engine/base/thrown.js'
import { checkFields, type Fields, type Value } from '../../engine/base/values.js'
import { assertMethods } from '../../engine/checks/has-calls.js'
import { isPlainObject } from '../../engine/checks/plain.js'
import type { Change } from '../../engine/changes.js'
import { limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import type { WriteConcern } from '../../replication/deltas/write-concern.js'
import type { HandleOptions, Handling } from '../../pubsub/handling/handle-options.js'
import { assertCounts, knownOptions } from '../common/options.js'
import { checkCaches, type RequestCaches } from './request-caches.js'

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
    const { rememberMs = intervals.answerMemoryMs, ack = 'in-sync', ...handling } = knownOptions(
      options,
      ['group', 'member', 'signal', 'concurrency', 'rememberMs', 'ack'],
      'Responder'
    )
    assertCounts({ rememberMs })
    assertMethods('the last argument of a Responder', respond, [])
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
      const isLong = this.#clock.monotonicMs() - fromMs >= intervals.requestAgainMs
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
