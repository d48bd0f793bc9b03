/**
 * Loads records that the cache lacks, and writes them there (SPEC P5).
 *
 *   a key   --a miss--> loading --its record--> being written --> (forgotten)
 *
 *   invariants   a key has one load at a time, until the cache has its record
 *                the record is dated before its miss, so later writes and deletes win over it
 */
import { own } from '../../engine/base/adopting.js'
import { checkFields, type Fields } from '../../engine/base/values.js'
import { unlessAborted } from '../../engine/calls/call.js'
import { onAbort } from '../../engine/calls/on-abort.js'
import { TimeoutError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Ports } from '../../engine/ports.js'
import type { Cache } from '../../node/cache/cache.js'

/** Null and undefined say that there is no such record. The signal ends with its time. */
export type Loader = (
  key: string,
  call: { readonly signal: AbortSignal }
) => Fields | null | undefined | Promise<Fields | null | undefined>

interface LoadsParts {
  readonly cache: Cache
  readonly ports: Ports
  readonly load: Loader
  readonly timeoutMs: number
  readonly ttlMs: number | undefined
  readonly ending: AbortSignal
}

export class Loads {
  readonly counts = { loads: 0, failedWriteBacks: 0 }
  readonly #underWay = new Map<string, Promise<Fields | undefined>>()

  constructor (private readonly parts: LoadsParts) {}

  underWay (key: string): Promise<Fields | undefined> | undefined {
    return this.#underWay.get(key)
  }

  /**
   * @param at when the lookup began that has missed
   * @throws TimeoutError, AbortedError, as put for its fields, and what the loader throws
   */
  load (key: string, at: number): Promise<Fields | undefined> {
    const loading = this.#underWay.get(key) ??
      this.#loadAndWrite(key, at).finally(() => this.#underWay.delete(key))
    this.#underWay.set(key, loading)
    return loading
  }

  async #loadAndWrite (key: string, at: number): Promise<Fields | undefined> {
    const { cache, timeoutMs, ttlMs, ending } = this.parts
    this.counts.loads++
    const loaded = await this.#inTime(key) ?? undefined
    if (loaded === undefined) return undefined
    const fields = own(checkFields(loaded, limits)) as Fields
    try {
      await cache.put(key, fields, {
        at,
        signal: ending,
        ...ttlMs !== undefined && { ttlMs },
        timeoutMs
      })
    } catch {
      this.counts.failedWriteBacks++ // the next miss loads it again
    }
    return fields
  }

  async #inTime (key: string): Promise<Fields | null | undefined> {
    const { ports, load, timeoutMs, ending } = this.parts
    const call = new AbortController()
    const { signal } = call
    const timer = ports.timers.after(
      timeoutMs,
      () => call.abort(new TimeoutError(`the load of ${key}`, timeoutMs, { changed: 'no' }))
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
