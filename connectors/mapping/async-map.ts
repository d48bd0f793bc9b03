/**
 * A Transform that joins each item with records of a cache (SPEC P4, P5).
 *
 *   item --> near cache, or a shared getMany --a miss--> load --> map --> its lane
 *        --> or a query
 */
import { pauseUnlessAborted } from '../../engine/calls/on-abort.js'
import { checkKey, type Fields } from '../../engine/base/values.js'
import { describe } from '../../engine/checks/plain.js'
import { MillpondError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Ports } from '../../engine/ports.js'
import type { Where } from '../../engine/query/query.js'
import { handlerBackoffMs } from '../../engine/timing.js'
import { requireSync } from '../../node/guards/checks.js'
import type { Cache } from '../../node/cache/cache.js'
import type { CacheRecord, Schema } from '../../node/cache/cache-schema.js'
import { putPartsOf, type PutParts } from '../../node/cache/put-parts.js'
import type { NearCache } from '../../pubsub/views/near-cache.js'
import { partsOfCache } from '../common/options.js'
import { callBackAfter, type StreamCallback } from '../common/stage.js'
import { checkMapOptions, type ByKeyOptions, type ByQueryOptions } from './async-map-options.js'
import { ConcurrentMap } from './concurrent-map.js'
import { Loads } from './loads.js'
import { Lookups } from './lookups.js'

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
    return { ...this.tally, ...ownCounts, reads, nearHits, ...loads }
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
      return await map(item, await this.#withRetries(() => this.#query(conditions)))
    }
    const { key: keyOf, map } = this.#options as ByKeyOptions<In, Out>
    const key = requireSync('key', keyOf(item))
    if (key === undefined) return await map(item, null)
    checkKey(key, limits)
    const record = await this.#withRetries(() => this.#find(key))
    if (record === undefined && miss === 'error') throw new NotFoundError(this.#cache.name, key)
    return await map(item, record ?? null)
  }

  async #withRetries<T> (attempt: () => Promise<T>): Promise<T> {
    const { attempts, backoffMs } = this.#options
    for (let failures = 1;; failures++) {
      try {
        return await attempt()
      } catch (error) {
        const isFinal = error instanceof MillpondError && !error.retryable
        if (isFinal || failures >= attempts || this.destroyed) throw error
        this.#counts.retries++
        await pauseUnlessAborted(
          this.#ports.timers,
          handlerBackoffMs(backoffMs, failures),
          this.#ending.signal
        )
      }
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
