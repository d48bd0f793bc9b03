/**
 * Answers the requests of Requesters, as a member of a consumer group (SPEC P9). It looks for an
 * earlier answer first, so a request that comes again calls its function no second time.
 */
import { messageOf } from '../../engine/base/thrown.js'
import { checkFields, type Fields, type Value } from '../../engine/base/values.js'
import { assertCalls } from '../../engine/checks/has-calls.js'
import { isPlainObject } from '../../engine/checks/plain.js'
import type { Change } from '../../engine/changes.js'
import { limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import type { WriteConcern } from '../../replication/deltas/write-concern.js'
import type { HandleOptions, Handling } from '../../pubsub/handling/handle-options.js'
import { assertCounts, knownOptions } from '../common/options.js'
import { checkCaches, type RequestCaches } from './request-caches.js'

/**
 * The requester is told the message of an error that it throws, also when it asks again.
 * `key` is the same for each copy of a request. `signal` ends with the responder.
 */
export type Respond = (
  request: Fields,
  call: { readonly key: string, readonly signal: AbortSignal }
) => Value | undefined | Promise<Value | undefined>

export interface ResponderOptions extends Pick<HandleOptions, 'member' | 'signal'> {
  /** Those of one group share the requests. Default 'responders'. */
  readonly group?: string
  /** Calls of the function at a time, 1 to 10,000. Default 64. */
  readonly concurrency?: number
  /** How long an answer is kept for a request that comes again. Default 600,000. */
  readonly rememberMs?: number
  /** Of the answers. One that is lost with its node is made again. Default 'buffered'. */
  readonly ack?: WriteConcern
}

export class Responder {
  /** `repeated` were answered from the cache; `failed` are those whose function threw. */
  readonly counts = { answered: 0, failed: 0, repeated: 0 }
  /** As that of a handling. */
  readonly ended: Promise<void>
  readonly #responses: Cache
  readonly #respond: Respond
  readonly #writing: { readonly ttlMs: number, readonly ack: WriteConcern }
  readonly #handling: Handling
  /** By the record of a request, for the next attempt where the put of its answer fails. */
  readonly #unwritten = new WeakMap<Fields, Fields>()

  /** @throws TypeError, ConfigError; ClosedError */
  constructor (caches: RequestCaches, options: ResponderOptions, respond: Respond) {
    const { requests, responses } = checkCaches(caches, 'a Responder')
    const { rememberMs = intervals.answerMemoryMs, ack = 'buffered', ...handling } = knownOptions(
      options,
      ['group', 'member', 'signal', 'concurrency', 'rememberMs', 'ack'],
      'Responder'
    )
    assertCounts({ rememberMs })
    assertCalls('the last argument of a Responder', respond, [])
    this.#responses = responses
    this.#respond = respond
    this.#writing = { ttlMs: rememberMs, ack }
    void responses.putMany([], this.#writing) // throws what each put would
    const usual = { group: 'responders', member: true, concurrency: 64 }
    this.#handling = requests.handle(
      { ...usual, ...handling, attempts: limits.maxHandlerCalls },
      (change, { signal }) => this.#answer(change, signal)
    )
    this.ended = this.#handling.ended
  }

  /** Answers what it has read, and leaves its group. @returns `ended` */
  drain (): Promise<void> {
    return this.#handling.drain()
  }

  /** Only the caches make it throw. The handling then tries again. */
  async #answer ({ key, fields }: Change, signal: AbortSignal): Promise<void> {
    const { request } = fields
    if (!isPlainObject(request)) return // it has expired
    const earlier = this.#unwritten.get(fields) ?? await this.#responses.get(key, { signal })
    if (earlier !== undefined) this.counts.repeated++
    const answer = earlier ?? await this.#call(request, key, signal)
    this.#unwritten.set(fields, answer)
    await this.#responses.put(key, answer, this.#writing)
  }

  async #call (request: Fields, key: string, signal: AbortSignal): Promise<Fields> {
    try {
      const response = await this.#respond(request, { key, signal }) ?? null
      const answer = checkFields({ response }, limits)
      this.counts.answered++
      return answer
    } catch (error) {
      if (signal.aborted) throw error // the next responder takes it
      this.counts.failed++
      return { error: messageOf(error).toWellFormed() }
    }
  }
}
