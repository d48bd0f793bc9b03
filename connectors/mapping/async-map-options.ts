/** The options of an AsyncMap, and their checks. */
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
  /** Of each lookup, and of each load. Default 10,000. */
  readonly timeoutMs?: number
  /** For an item whose load throws, or whose lookup fails with a `retryable` error. Default 3. */
  readonly attempts?: number
  /** The pause after the first failure. It doubles, up to 30 s. Default 100. */
  readonly backoffMs?: number
}

export interface ByKeyOptions<In, Out> extends AttemptOptions<In> {
  /** The record that an item needs. Undefined looks nothing up, and gives `map` null. */
  readonly key: (item: In) => string | undefined
  /** The result of an item. Undefined leaves it out. */
  readonly map: (item: In, record: Fields | null) => Out | undefined | Promise<Out | undefined>
  /** Where no record is there or loaded, `map` is given null (the default), or the item fails. */
  readonly miss?: 'null' | 'error'
  /** Is called for a miss, once for all items that wait for the key. The cache gets the record. */
  readonly load?: Loader
  /** Of the records that were loaded, counted from the end of the load. Default: they stay. */
  readonly ttlMs?: number
  /** Keeps records in this process until they change, as `cache.near`. Its misses travel singly. */
  readonly near?: boolean | NearOptions
}

export interface ByQueryOptions<In, Out> extends AttemptOptions<In> {
  /** Conditions as of `query`, which asks every holder for each item. */
  readonly where: (item: In) => Where
  readonly map: (item: In, records: CacheRecord[]) => Out | undefined | Promise<Out | undefined>
  /** Most records for an item. Default 100. */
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
  if (ttlMs !== undefined && load === undefined) throw new TypeError('ttlMs needs a load')
  const lanes = options.order === 'key' && key !== null && { orderKey: options.orderKey ?? key }
  return { ...options, ...lanes, miss, limit, timeoutMs, attempts, backoffMs }
}
