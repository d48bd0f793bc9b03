import type { Fields, Value } from '../../engine/base/values.js'
import { ConfigError } from '../../engine/errors.js'
import type { Ports } from '../../engine/ports.js'
import type { Cache } from '../../node/cache/cache.js'
import { knownOptions, partsOfCache } from '../common/options.js'
import type { StreamCallback } from '../common/stage.js'
import { ConcurrentMap, ORDER_OPTIONS, type OrderOptions } from '../mapping/concurrent-map.js'

export interface RequestCaches {
  /** The cache of requests. Its records are `{ request, leftMs }`. */
  readonly requests: Cache
  /**
   * The cache of responses. Its records are `{ answer: { response } }` or `{ answer: { error } }`.
   */
  readonly responses: Cache
}

/** @throws TypeError, ConfigError */
export function checkCaches (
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

export class RequestStream extends ConcurrentMap<Fields, { request: Fields, response: Value }> {
  readonly counts = this.tally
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
