/**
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
import { frozenCopy } from '../../engine/base/adopting.js'
import { checkFields, type Fields } from '../../engine/base/values.js'
import { unlessAborted } from '../../engine/calls/call.js'
import { onAbort } from '../../engine/calls/on-abort.js'
import { TimeoutError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Ports } from '../../engine/ports.js'
import { fieldsOf } from '../../engine/record/reading.js'
import { entriesOf } from '../../engine/record/record.js'
import type { PutParts } from '../../node/cache/put-parts.js'
import type { ReadContext } from '../../pubsub/context.js'
import { readHistory } from '../../pubsub/views/field-versions.js'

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

export class Loads {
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
