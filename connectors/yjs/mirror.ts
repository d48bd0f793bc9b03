/** Keeps a Y.Map equal to some records of a cache, so that Yjs bindings can show them. */
import { isDeepStrictEqual } from 'node:util'
import { retry } from '../../engine/async/backoff.js'
import type { Fields, Value } from '../../engine/base/values.js'
import { retryableOf } from '../../engine/base/thrown.js'
import { pauseUnlessAborted } from '../../engine/async/call.js'
import { assertKnown } from '../../engine/checks/arguments.js'
import { ConfigError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { Yjs } from '../../engine/yjs/load.js'
import type { Cache } from '../../node/cache/cache.js'
import type { ConsumerParts } from '../../node/cache/internals.js'
import type { CheckedOptions, ConsumeOptions } from '../../pubsub/consumer/options.js'
import type { Filter } from '../../pubsub/protocol/filter.js'
import { asWatch } from '../../pubsub/consumer/watch.js'
import { assertYjs, Binding, partsOfCache } from './binding.js'

/** Which records and fields to mirror, as in the `filter` of a consumer. Default: all. */
export interface MirrorOptions
  extends
    Pick<Filter, 'keys' | 'prefix' | 'where' | 'fields'>,
    Pick<ConsumeOptions, 'ratePerSecond'>
{}

const KNOWN: ReadonlySet<string> = new Set<keyof MirrorOptions>(['keys', 'prefix', 'where',
  'fields', 'ratePerSecond'])

/**
 * Each record is an entry of the map, with its fields as a plain object. The map belongs to the
 * mirror: other entries are removed at the start, and changes to it are not written to the cache.
 */
export class Mirror extends Binding {
  /** Keys in the map that are removed unless the cache turns out to have them. */
  readonly #unconfirmed: Set<string>

  /** @throws TypeError, ConfigError; what `consume` throws at once */
  constructor (cache: Cache, readonly map: Yjs.Map<Fields>, options: MirrorOptions = {}) {
    const parts = partsOfCache(cache)
    assertYjs(map, 'Map')
    if (map.doc === null) throw new TypeError('the Y.Map of a mirror must be part of a Y.Doc')
    assertKnown(options, KNOWN, 'Mirror')
    const { ratePerSecond = Infinity, ...filter } = options
    if (filter.keys !== undefined && (filter.prefix ?? filter.where) !== undefined) {
      throw new ConfigError('a mirror takes keys, or a prefix and conditions, but not both')
    }
    // To find some keys in the log would take a pass over the whole cache.
    const from = filter.keys === undefined ? 'earliest' : 'latest'
    const checked = parts.check({
      group: 'mirror',
      from,
      filter,
      ratePerSecond,
      tellsCaughtUp: true
    })
    super(map.doc)
    this.#unconfirmed = new Set(map.keys())
    this.#run(cache, parts, asWatch({ ...checked, signal: this.stopped }))
      .then(() => this.destroy(), (error: unknown) => this.fail(error))
  }

  async #run (cache: Cache, parts: ConsumerParts, options: CheckedOptions): Promise<void> {
    /** Named keys that the watch has not brought. A replica may have an older state of others. */
    const toFetch = new Set(options.filter?.keys)
    for await (const batch of parts.consume(options)) {
      const { changes, resets, numbering, isCaughtUp } = batch
      for (const { key } of changes) toFetch.delete(key)
      const fetched = isCaughtUp && toFetch.size > 0
        ? await this.#fetch(cache, parts, batch.cursor, [...toFetch], options.filter?.fields)
        : []
      if (isCaughtUp) toFetch.clear()
      if (this.stopped.aborted) return
      this.doc.transact(() => {
        const shards = new Set(resets)
        for (const key of shards.size > 0 ? this.map.keys() : []) {
          if (shards.has(numbering.shardOf(key))) this.#unconfirmed.add(key)
        }
        for (const { key, deleted, fields } of changes) {
          this.#show(key, deleted ? undefined : fields)
        }
        for (const [key, fields] of fetched) this.#show(key, fields)
        for (const key of isCaughtUp ? this.#unconfirmed : []) this.#show(key, undefined)
      }, this)
      this.setSynced(isCaughtUp)
      await batch.commit()
    }
  }

  /** Reads at least the state at the cursor of the watch, and waits through an outage. */
  async #fetch (
    cache: Cache,
    { ports }: ConsumerParts,
    cursor: string,
    keys: readonly string[],
    names: readonly string[] | undefined
  ): Promise<Array<readonly [string, Fields | undefined]>> {
    const records = await retry(() => cache.getAfter(cursor, keys, { signal: this.stopped }), {
      mayRetry: error => !this.stopped.aborted && retryableOf(error) === true,
      pause: () => pauseUnlessAborted(ports.timers, intervals.connectorBackoffMs, this.stopped)
    })
    return records.map((fields, i) => [keys[i] as string, fields && only(fields, names)])
  }

  #show (key: string, fields: Fields | undefined): void {
    this.#unconfirmed.delete(key)
    const copy: Record<string, Value> | undefined = fields && { ...fields }
    if (copy !== undefined) Reflect.deleteProperty(copy, 'constructor') // Yjs tells types by it
    // Yjs keeps a trace of each value that is replaced.
    if (isDeepStrictEqual(this.map.get(key), copy)) return
    if (copy === undefined) this.map.delete(key)
    else this.map.set(key, copy)
  }
}

function only (fields: Fields, names: readonly string[] | undefined): Fields {
  if (names === undefined) return fields
  return Object.fromEntries(Object.entries(fields).filter(([name]) => names.includes(name)))
}
