/**
 * `readersOf` returns the router and request client behind a cache, for requests that have no
 * public call.
 */
import type { Cache } from '../node/cache/cache.js'
import { consumerPartsOf, type ConsumerParts } from '../node/cache/reading/consumer-parts.js'
import type { ReadContext } from '../pubsub/context.js'

export function readersOf (cache: Cache): ReadContext {
  return (consumerPartsOf.get(cache) as ConsumerParts).readers
}
