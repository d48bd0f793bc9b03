/**
 * Reads records by their keys, for many items: the keys of one turn of the event loop share a
 * `getMany`. A key never joins a read that has left, which might be older than its item.
 */
import type { Fields } from '../../engine/base/values.js'
import { limits } from '../../engine/limits.js'
import type { Timers } from '../../engine/ports.js'
import type { Cache } from '../../node/cache/cache.js'

type LookedUpRecord = Fields | undefined

interface GatheredKeys {
  /** By key, its place in the call. */
  readonly places: Map<string, number>
  readonly records: Promise<LookedUpRecord[]>
}

export class Lookups {
  /** Calls of getMany. */
  reads = 0
  #gathered: GatheredKeys | undefined

  constructor (
    private readonly cache: Cache,
    private readonly timers: Timers,
    private readonly options: { readonly timeoutMs: number, readonly signal: AbortSignal }
  ) {}

  /** @param key one that was checked, or it would fail the others. @throws as getMany */
  async get (key: string): Promise<LookedUpRecord> {
    const { places, records } = this.#gathered ??= this.#gather()
    const place = places.get(key) ?? places.size
    places.set(key, place)
    if (places.size >= limits.maxKeysPerRead) this.#gathered = undefined
    return (await records)[place]
  }

  #gather (): GatheredKeys {
    const places = new Map<string, number>()
    const records = new Promise<void>(resolve => this.timers.after(0, resolve)).then(() => {
      if (this.#gathered?.places === places) this.#gathered = undefined
      this.reads++
      return this.cache.getMany([...places.keys()], this.options)
    })
    return { places, records }
  }
}
