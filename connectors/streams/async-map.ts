/**
 * A Transform that joins each item with records of a cache (SPEC P4, P5).
 *
 *   item --> near cache, or a shared getMany --miss--> load --> map --> its output queue
 *        --> or a query
 */
import { backoffMs, retry, type RetryPolicy } from '../../engine/async/backoff.js'
import { assertTimeout, onAbort, pauseUnlessAborted,
  unlessAborted } from '../../engine/async/call.js'
import { asError } from '../../engine/base/thrown.js'
import { checkFields, checkKey, frozenCopy, type Fields } from '../../engine/base/values.js'
import { describe } from '../../engine/checks/arguments.js'
import { assertFunctions, assertOneOf, knownOptions } from '../../engine/checks/options.js'
import { ClosedError, MillpondError, TimeoutError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Ports, Timers } from '../../engine/ports.js'
import type { Where } from '../../engine/query/query.js'
import { fieldsOf } from '../../engine/record/reading.js'
import { entriesOf } from '../../engine/record/record.js'
import { intervals } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import { putPartsOf, type PutParts } from '../../node/cache/internals.js'
import type { CacheRecord, Schema } from '../../node/cache/schema.js'
import { requireSync } from '../../node/guards/checks.js'
import { readHistory } from '../../pubsub/client/key-reads.js'
import type { NearCache, NearOptions } from '../../pubsub/consumer/watch.js'
import type { ReadContext } from '../../pubsub/context.js'
import { assertCounts, callBackAfter, partsOfCache, Stage, type StreamCallback } from '../common.js'

/*
 * A ConcurrentMap processes many items at once, and emits their results in the configured order
 * (SPEC P4). Items that must stay in order share a queue, and a result leaves once those before it
 * in its queue have left.
 *
 * At most `capacity` items are open, which means in progress or finished and waiting in a queue.
 */

export interface OrderOptions<In> {
  /**
   * The order of the results. `'input'` (default) keeps the order of all items. `'any'` emits each
   * result when it is ready. `'key'` keeps the order of items with the same `orderKey`.
   */
  readonly order?: 'input' | 'any' | 'key'
  /** The key for `order: 'key'`. Default: the key that the item looks up, if it has one. */
  readonly orderKey?: (item: In) => string | number | undefined
  /** The most items in progress at once, from 1 up. Default: 1,024. */
  readonly capacity?: number
  /**
   * Called for an item whose attempts have all failed. Its result replaces the item's, and
   * undefined drops the item. If it throws or is not set, or the cache is closed, the stream fails.
   * It is called for outages too, so rethrow an error that is `retryable`.
   */
  readonly onFailed?: (error: Error & { readonly code?: string }, item: In) => unknown
}

export const ORDER_OPTIONS = ['order', 'orderKey', 'capacity', 'onFailed'] as const

interface OpenItem {
  done?: { readonly result: unknown }
  next?: OpenItem
}

export abstract class ConcurrentMap<In, Out> extends Stage<In, Out> {
  protected readonly counters = { mapped: 0, failed: 0, inFlight: 0 }
  readonly #queues = new Map<unknown, { first: OpenItem, last: OpenItem }>()
  readonly #capacity: number
  readonly #queueKeyOf: (item: In) => unknown
  readonly #onFailed: OrderOptions<In>['onFailed']

  /** @throws TypeError, ConfigError */
  constructor ({ order = 'input', orderKey, capacity, onFailed }: OrderOptions<In>) {
    super()
    assertOneOf('order', order, ['input', 'any', 'key'])
    assertCounts({ capacity })
    assertFunctions({ orderKey, onFailed })
    if ((orderKey !== undefined) !== (order === 'key')) {
      throw new TypeError("orderKey and order: 'key' must be set together")
    }
    this.#capacity = capacity ?? limits.maxOpenItems
    this.#onFailed = onFailed
    this.#queueKeyOf = orderKey ?? (order === 'any' ? () => ({}) : () => null)
  }

  protected abstract resultOf (item: In): Promise<Out | undefined>

  protected get open (): number {
    return this.counters.inFlight
  }

  protected get hasCapacity (): boolean {
    return this.open < this.#capacity
  }

  protected takeItem (item: In): void {
    const [name, open] = [requireSync('orderKey', this.#queueKeyOf(item)), {} as OpenItem]
    const queue = this.#queues.get(name)
    if (queue === undefined) this.#queues.set(name, { first: open, last: open })
    else queue.last = queue.last.next = open
    this.counters.inFlight++
    this.#outcomeOf(item)
      .then(result => {
        open.done = { result }
        this.#emitReady(name)
      })
      .catch((error: unknown) => this.destroy(asError(error)))
  }

  async #outcomeOf (item: In): Promise<unknown> {
    try {
      const result = await this.resultOf(item)
      this.counters.mapped++
      return result
    } catch (error) {
      if (this.destroyed) return undefined
      this.counters.failed++
      if (this.#onFailed === undefined || error instanceof ClosedError) throw error
      return await this.#onFailed(asError(error), item)
    }
  }

  #emitReady (name: unknown): void {
    const queue = this.#queues.get(name)
    while (queue?.first.done !== undefined) {
      // A push may synchronously add the next item to this queue, so update the queue only
      // afterwards.
      this.give(queue.first.done.result as Out)
      this.counters.inFlight--
      if (queue.first.next === undefined) {
        this.#queues.delete(name)
        break
      }
      queue.first = queue.first.next
    }
    this.proceed()
  }
}

interface AttemptOptions<In> extends OrderOptions<In> {
  /** The timeout of each lookup and each load, in milliseconds. Default: 10,000. */
  readonly timeoutMs?: number
  /**
   * Attempts for an item whose load throws, or whose lookup fails with a `retryable` error.
   * Default: 3.
   */
  readonly attempts?: number
  /** The pause after the first failure, in milliseconds. It doubles up to 30 s. Default: 100. */
  readonly backoffMs?: number
}

export interface ByKeyOptions<In, Out> extends AttemptOptions<In> {
  /**
   * Returns the key of the record that an item needs. With undefined, `map` gets null without a
   * lookup.
   */
  readonly key: (item: In) => string | undefined
  /** Returns the output for an item. Undefined drops the item. */
  readonly map: (item: In, record: Fields | null) => Out | undefined | Promise<Out | undefined>
  /** What happens if no record is found or loaded: `map` gets null (default), or the item fails. */
  readonly miss?: 'null' | 'error'
  /**
   * Called on a miss, once for all items that wait for the key. Its result is written to the cache.
   */
  readonly load?: Loader
  /** The time to live of loaded records, counted from the end of the load. Default: no expiry. */
  readonly ttlMs?: number
  /**
   * Keeps records in this process until they change, like `cache.near`. Its misses are not batched.
   */
  readonly near?: boolean | NearOptions
}

export interface ByQueryOptions<In, Out> extends AttemptOptions<In> {
  /** Returns conditions as for `query`. Each item queries all shards. */
  readonly where: (item: In) => Where
  readonly map: (item: In, records: CacheRecord[]) => Out | undefined | Promise<Out | undefined>
  /** The most records for one item. Default: 100. */
  readonly limit?: number
}

const SHARED = [...ORDER_OPTIONS, 'map', 'timeoutMs', 'attempts', 'backoffMs'] as const
/**
 * The default timeout of a request, or of one attempt of an AsyncMap. A failover fits within it.
 */
export const LOOKUP_TIMEOUT_MS = 10_000

/** @throws TypeError, ConfigError */
function checkMapOptions<In, Out> (given: ByKeyOptions<In, Out> | ByQueryOptions<In, Out>) {
  const isQuery = (given as Partial<ByQueryOptions<In, Out>> | undefined)?.where !== undefined
  const options = knownOptions(
    given as Partial<ByKeyOptions<In, Out> & ByQueryOptions<In, Out>>,
    [...SHARED,
      ...isQuery ? ['where', 'limit'] as const : ['key', 'miss', 'load', 'ttlMs', 'near'] as const],
    isQuery ? 'an AsyncMap with where' : 'AsyncMap'
  )
  const { key = null, where, map = null, load, ttlMs, miss = 'null', limit = 100 } = options
  const { timeoutMs = LOOKUP_TIMEOUT_MS, attempts = 3 } = options
  const { backoffMs: firstMs = 100 } = options
  assertFunctions({ ...isQuery ? { where } : { key }, map, load })
  assertCounts({ timeoutMs, attempts, backoffMs: firstMs, limit })
  assertTimeout(timeoutMs)
  assertOneOf('miss', miss, ['null', 'error'])
  if (ttlMs !== undefined && load === undefined) {
    throw new TypeError('the option ttlMs needs the option load')
  }
  const ordering = options.order === 'key' && key !== null && { orderKey: options.orderKey ?? key }
  return { ...options, ...ordering, miss, limit, timeoutMs, attempts, backoffMs: firstMs }
}

/*
 * Loads records that the cache lacks, and writes them back to it (SPEC P5).
 *
 * A loaded record has no event time, and must not hide an event that is still in flight. So it gets
 * the lowest version at which it is visible: just above the deletes and expired fields of its key.
 * These are read before the loader is called, so that a delete during the load wins too.
 *
 * Invariants:
 * - A key has one load at a time, which lasts until the cache has its record.
 * - A write or delete that would take effect without the load wins over the loaded record.
 */

/**
 * Loads a record. Null or undefined means that there is none. The signal is aborted at the timeout.
 */
export type Loader = (
  key: string,
  call: { readonly signal: AbortSignal }
) => Fields | null | undefined | Promise<Fields | null | undefined>

interface LoadsParts {
  readonly readers: ReadContext
  readonly puts: PutParts
  readonly ports: Ports
  readonly load: Loader
  readonly timeoutMs: number
  readonly ttlMs: number | undefined
  readonly ending: AbortSignal
}

class Loads {
  readonly counts = { loads: 0, failedWriteBacks: 0 }
  readonly #inProgress = new Map<string, Promise<Fields | undefined>>()

  constructor (private readonly parts: LoadsParts) {}

  inProgress (key: string): Promise<Fields | undefined> | undefined {
    return this.#inProgress.get(key)
  }

  /** @throws the errors of `get`, those of `put` for invalid fields, and what the loader throws */
  load (key: string): Promise<Fields | undefined> {
    const loading = this.#inProgress.get(key) ??
      this.#loadAndWrite(key).finally(() => this.#inProgress.delete(key))
    this.#inProgress.set(key, loading)
    return loading
  }

  async #loadAndWrite (key: string): Promise<Fields | undefined> {
    const { readers, puts, timeoutMs, ttlMs, ending } = this.parts
    const call = { timeoutMs, signal: ending }
    const { head, buried } = await readHistory(readers, key, call)
    const written = head && fieldsOf(head, puts.now())
    if (written !== undefined) return frozenCopy(written) as Fields
    const ended = entriesOf(head).filter(entry => !entry.hasFieldStates)
    const version = ended.reduce((newest, entry) => Math.max(newest, entry.version), buried) + 1
    this.counts.loads++
    const loaded = await this.#loadWithTimeout(key) ?? undefined
    if (loaded === undefined) return undefined
    const fields = frozenCopy(checkFields(loaded, limits)) as Fields
    try {
      const options = { ...call, ...ttlMs !== undefined && { ttlMs } }
      await puts.sendBackdated(key, puts.check(key, fields), version, options)
    } catch {
      this.counts.failedWriteBacks++ // the next miss loads it again
    }
    return fields
  }

  async #loadWithTimeout (key: string): Promise<Fields | null | undefined> {
    const { ports, load, timeoutMs, ending } = this.parts
    const call = new AbortController()
    const { signal } = call
    const timer = ports.timers.after(
      timeoutMs,
      () => call.abort(new TimeoutError(`loading ${key}`, timeoutMs, { changed: 'no' }))
    )
    const stopListening = onAbort(ending, () => call.abort())
    try {
      return await unlessAborted(Promise.resolve(load(key, { signal })), signal, 'no')
    } catch (error) {
      throw signal.reason instanceof TimeoutError ? signal.reason : error
    } finally {
      timer.cancel()
      stopListening()
    }
  }
}

/*
 * Batches lookups: the keys of one turn of the event loop share a `getMany`. A key never joins a
 * read that was already sent, because the result might be older than its item.
 */

type LookedUpRecord = Fields | undefined

interface KeyBatch {
  /** The index of each key in the call. */
  readonly places: Map<string, number>
  readonly records: Promise<LookedUpRecord[]>
}

class Lookups {
  /** Calls of getMany. */
  reads = 0
  #batch: KeyBatch | undefined

  constructor (
    private readonly cache: Cache,
    private readonly timers: Timers,
    private readonly options: { readonly timeoutMs: number, readonly signal: AbortSignal }
  ) {}

  /**
   * @param key must be valid, or it would fail the whole batch
   * @throws the errors of `getMany`
   */
  async get (key: string): Promise<LookedUpRecord> {
    const { places, records } = this.#batch ??= this.#startBatch()
    const place = places.get(key) ?? places.size
    places.set(key, place)
    if (places.size >= limits.maxKeysPerRead) this.#batch = undefined
    return (await records)[place]
  }

  #startBatch (): KeyBatch {
    const places = new Map<string, number>()
    const records = new Promise<void>(resolve => this.timers.after(0, resolve)).then(() => {
      if (this.#batch?.places === places) this.#batch = undefined
      this.reads++
      return this.cache.getMany([...places.keys()], this.options)
    })
    return { places, records }
  }
}

/** An AsyncMap with `miss: 'error'` has found no record. */
export class NotFoundError extends MillpondError {
  constructor (cache: string, key: string) {
    super('NOT_FOUND', `${cache} has no record ${describe(key)}`, {
      changed: 'no',
      retryable: true
    })
  }
}

/** `reads` counts calls of `get`, `getMany` and `query`. `misses` are counted before any load. */
export type AsyncMapCounts = Readonly<
  Record<
    | 'mapped'
    | 'failed'
    | 'inFlight'
    | 'reads'
    | 'misses'
    | 'retries'
    | 'nearHits'
    | 'loads'
    | 'failedWriteBacks',
    number
  >
>

/**
 * Enriches each item with records from a cache. Items may be anything but null. Marks pass through
 * in order.
 */
export class AsyncMap<In, Out, S extends Schema = Schema> extends ConcurrentMap<In, Out> {
  readonly #cache: Cache
  readonly #ports: Ports
  readonly #options: ReturnType<typeof checkMapOptions<In, Out>>
  readonly #lookups: Lookups
  readonly #loads: Loads | undefined
  readonly #near: NearCache | undefined
  readonly #ending = new AbortController()
  readonly #counts = { misses: 0, retries: 0, queries: 0 }

  /** @throws TypeError, ConfigError; ClosedError */
  constructor (cache: Cache<S>, options: ByKeyOptions<In, Out>)
  constructor (cache: Cache<S>, options: ByQueryOptions<In, Out>)
  constructor (given: object, options: ByKeyOptions<In, Out> | ByQueryOptions<In, Out>) {
    const { ports, readers } = partsOfCache(given, 'an AsyncMap')
    const checked = checkMapOptions(options)
    super(checked)
    const cache = given as Cache
    const ending = this.#ending.signal
    const { timeoutMs, load, ttlMs, near = false } = checked
    // validates the options of the later puts
    void cache.putMany([], ttlMs === undefined ? {} : { ttlMs })
    this.#cache = cache
    this.#ports = ports
    this.#options = checked
    this.#lookups = new Lookups(cache, ports.timers, { timeoutMs, signal: ending })
    const puts = putPartsOf.get(cache) as PutParts
    this.#loads = load && new Loads({ readers, puts, ports, load, timeoutMs, ttlMs, ending })
    this.#near = near === false ? undefined : cache.near(near === true ? {} : near)
  }

  get counts (): AsyncMapCounts {
    const { queries, ...ownCounts } = this.#counts
    const { hits: nearHits = 0, misses: singles = 0 } = this.#near?.counts ?? {}
    const reads = this.#lookups.reads + queries + singles
    const loads = this.#loads?.counts ?? { loads: 0, failedWriteBacks: 0 }
    return { ...this.counters, ...ownCounts, reads, nearHits, ...loads }
  }

  override _destroy (error: Error | null, destroyed: StreamCallback): void {
    this.#ending.abort()
    callBackAfter(this.#near?.close(), () => destroyed(error))
  }

  protected async resultOf (item: In): Promise<Out | undefined> {
    const { where, miss } = this.#options
    if (where !== undefined) {
      const { map } = this.#options as ByQueryOptions<In, Out>
      const conditions = requireSync('where', where(item))
      return await map(item, await retry(() => this.#query(conditions), this.#retryPolicy))
    }
    const { key: keyOf, map } = this.#options as ByKeyOptions<In, Out>
    const key = requireSync('key', keyOf(item))
    if (key === undefined) return await map(item, null)
    checkKey(key, limits)
    const record = await retry(() => this.#find(key), this.#retryPolicy)
    if (record === undefined && miss === 'error') throw new NotFoundError(this.#cache.name, key)
    return await map(item, record ?? null)
  }

  readonly #retryPolicy: RetryPolicy = {
    mayRetry: (error, attempt) => {
      const isFinal = error instanceof MillpondError && !error.retryable
      return !isFinal && attempt < this.#options.attempts && !this.destroyed
    },
    pause: attempt => {
      this.#counts.retries++
      const pauseMs = backoffMs(attempt, this.#options.backoffMs, intervals.maxHandlerBackoffMs)
      return pauseUnlessAborted(this.#ports.timers, pauseMs, this.#ending.signal)
    }
  }

  async #find (key: string): Promise<Fields | undefined> {
    const loads = this.#loads
    const loading = loads?.inProgress(key)
    if (loading !== undefined) return await loading
    const { timeoutMs } = this.#options
    let record = await this.#near?.get(key, { timeoutMs, signal: this.#ending.signal })
    // A near cache learns of a newly loaded record only some milliseconds later.
    if (record === undefined && (this.#near === undefined || loads !== undefined)) {
      record = await this.#lookups.get(key)
    }
    if (record !== undefined) return record
    this.#counts.misses++
    return await loads?.load(key)
  }

  async #query (where: Where): Promise<CacheRecord[]> {
    const { timeoutMs, limit } = this.#options
    const records: CacheRecord[] = []
    this.#counts.queries++
    const options = { timeoutMs, limit, signal: this.#ending.signal }
    for await (const record of this.#cache.query(where, options)) records.push(record)
    return records
  }
}
