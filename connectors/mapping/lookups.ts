/**
 * Batches lookups: the keys of one turn of the event loop share a `getMany`. A key never joins a
 * read that was already sent, because the result might be older than its item.
 */
import type { Fields } from '../../engine/base/values.js'
import { limits } from '../../engine/limits.js'
import type { Timers } from '../../engine/ports.js'
import type { Cache } from '../../node/cache/cache.js'

type LookedUpRecord = Fields | undefined

interface KeyBatch {
  /** The index of each key in the call. */
  readonly places: Map<string, number>
  readonly records: Promise<LookedUpRecord[]>
}

export class Lookups {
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
