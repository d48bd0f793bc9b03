import type { Fields } from '../../engine/base/values.js'
import { assertTimeout } from '../../engine/calls/call.js'
import type { Where } from '../../engine/query/query.js'
import { intervals } from '../../engine/timing.js'
import type { CacheRecord } from '../../node/cache/cache-schema.js'
import type { NearOptions } from '../../pubsub/views/near-cache.js'
import { assertCounts, assertFunctions, assertOneOf, knownOptions } from '../common/options.js'
import { ORDER_OPTIONS, type OrderOptions } from './concurrent-map.js'
import type { Loader } from './loads.js'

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

/** @throws TypeError, ConfigError */
export function checkMapOptions<In, Out> (given: ByKeyOptions<In, Out> | ByQueryOptions<In, Out>) {
  const isQuery = (given as Partial<ByQueryOptions<In, Out>> | undefined)?.where !== undefined
  const options = knownOptions(
    given as Partial<ByKeyOptions<In, Out> & ByQueryOptions<In, Out>>,
    [...SHARED,
      ...isQuery ? ['where', 'limit'] as const : ['key', 'miss', 'load', 'ttlMs', 'near'] as const],
    isQuery ? 'an AsyncMap with where' : 'AsyncMap'
  )
  const { key = null, where, map = null, load, ttlMs, miss = 'null', limit = 100 } = options
  const { timeoutMs = intervals.lookupTimeoutMs, attempts = 3, backoffMs = 100 } = options
  assertFunctions({ ...isQuery ? { where } : { key }, map, load })
  assertCounts({ timeoutMs, attempts, backoffMs, limit })
  assertTimeout(timeoutMs)
  assertOneOf('miss', miss, ['null', 'error'])
  if (ttlMs !== undefined && load === undefined) {
    throw new TypeError('the option ttlMs needs the option load')
  }
  const ordering = options.order === 'key' && key !== null && { orderKey: options.orderKey ?? key }
  return { ...options, ...ordering, miss, limit, timeoutMs, attempts, backoffMs }
}
