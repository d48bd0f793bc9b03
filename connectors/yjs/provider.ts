/**
 * Binds a Y.Doc to a document in a cache, in both directions.
 *
 * One loop does all the work, so requests never overlap. It reads when a watch reports a change to
 * the record, and writes what the program has changed. In the beginning, and whenever a replica may
 * lack something that the Y.Doc has, it compares the whole documents.
 *
 * It also reads when it has been idle for a while. The watch and the read may ask different
 * replicas, and a write that was under way at the start may escape both.
 */
import { backoffMs } from '../../engine/async/backoff.js'
import { asError, retryableOf } from '../../engine/base/thrown.js'
import { pauseUnlessAborted } from '../../engine/async/call.js'
import { assertKnown, describe } from '../../engine/checks/arguments.js'
import { isCount } from '../../engine/checks/decoded-values.js'
import { ClosedError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import { yjs, type Yjs } from '../../engine/yjs/load.js'
import type { Cache } from '../../node/cache/cache.js'
import type { NameOf, Schema } from '../../node/cache/schema.js'
import { documentPartsOf, type DocumentParts,
  type ConsumerParts } from '../../node/cache/internals.js'
import { IS_RETRIED, type AckOptions,
  type RetriedOptions } from '../../node/cache/write-arguments.js'
import type { DocumentReader } from '../../pubsub/client/key-reads.js'
import { asWatch, watchChanges } from '../../pubsub/consumer/watch.js'
import { assertYjs, Binding, partsOfCache } from './binding.js'

export interface ProviderOptions {
  /**
   * The `generation` of an earlier provider of this Y.Doc. Store it with a Y.Doc that you persist.
   * Default: the content of the Y.Doc goes into the current document, even after a delete.
   */
  readonly generation?: number | undefined
}

const KNOWN: ReadonlySet<string> = new Set<keyof ProviderOptions>(['generation'])
/**
 * Beyond this, as in an outage, the whole documents are compared instead. Updates keep content that
 * was overwritten since, so they can be far larger than the document.
 */
const MAX_UNSENT_BYTES = 64 * 1024
/** The idle time before a read doubles from the first to the second of these. */
const IDLE_MS = [250, 16_000] as const
/** The longest pause between attempts. It is short, because a person waits for the edits. */
const MAX_BACKOFF_MS = 3200

export class MillpondProvider<S extends Schema = Schema> extends Binding {
  readonly #cache: ConsumerParts
  readonly #documents: DocumentParts
  readonly #reader: DocumentReader
  #unsent: Uint8Array[] = []
  #unsentBytes = 0
  /** Whether the Y.Doc has changes that only the next comparison will find. */
  #hasOverflowed = false
  #idleMs: number = IDLE_MS[0]
  #mustCompare = true
  #mustRead = false
  #wake = (): void => {}
  #flushes: Array<PromiseWithResolvers<void>> = []

  /** @throws TypeError; what `getDocument` throws at once */
  constructor (
    cache: Cache<S>,
    key: string,
    field: NameOf<NoInfer<S>, 'document'>,
    doc: Yjs.Doc,
    options: ProviderOptions = {}
  ) {
    const parts = partsOfCache(cache)
    assertYjs(doc, 'Doc')
    assertKnown(options, KNOWN, 'MillpondProvider')
    const { generation } = options
    if (generation !== undefined && !isCount(generation)) {
      throw new TypeError(`generation must be that of a provider, got ${describe(generation)}`)
    }
    const documents = documentPartsOf.get(cache) as DocumentParts
    const reader = documents.readerOf(key, field)
    super(doc)
    this.#cache = parts
    this.#documents = documents
    this.#reader = reader
    reader.generation = generation
    doc.on('update', this.#onUpdate)
    this.stopped.addEventListener('abort', () => {
      doc.off('update', this.#onUpdate)
      for (const flush of this.#flushes.splice(0)) flush.reject(this.stopped.reason)
      this.#wake()
    })
    this.#watch().catch((error: unknown) => this.fail(error))
    this.#run().catch((error: unknown) => this.fail(error))
  }

  /** Of the document. Undefined until it was found, or this provider has begun to create it. */
  get generation (): number | undefined {
    return this.#reader.generation
  }

  /**
   * Resolves when all changes made to the Y.Doc so far are stored. It waits through an outage, and
   * rejects if the provider stops. Await it before `destroy`, which does not wait.
   */
  flush (): Promise<void> {
    if (this.stopped.aborted) return Promise.reject(this.stopped.reason as Error)
    const flush = Promise.withResolvers<void>()
    this.#flushes.push(flush)
    this.#wake()
    return flush.promise
  }

  /**
   * Stops it, and sends the changes that are not stored yet as one last write. If that fails, it
   * emits 'error'. The `flush` and `close` of the client wait for that write.
   */
  override destroy (): void {
    if (this.stopped.aborted) return
    super.destroy()
    if (!this.#hasUnsent) return
    const Y = yjs()
    const update = this.#hasOverflowed
      ? Y.encodeStateAsUpdate(this.doc)
      : Y.mergeUpdates(this.#unsent)
    this.#documents.write({ reader: this.#reader, doc: this.doc, update }, {})
      .catch((error: unknown) => this.report(asError(error)))
  }

  /** This includes the changes of a write that is in flight. */
  get #hasUnsent (): boolean {
    return this.#unsent.length > 0 || this.#hasOverflowed
  }

  readonly #onUpdate = (update: Uint8Array, origin: unknown): void => {
    if (origin === this) return
    this.#unsentBytes += update.length
    if (this.#unsentBytes <= MAX_UNSENT_BYTES) this.#unsent.push(update)
    else this.#mustCompare = this.#hasOverflowed = true
    this.#wake()
  }

  async #watch (): Promise<void> {
    const { readers, check, closing } = this.#cache
    const { key } = this.#reader
    const filter = { keys: [key], fields: [] }
    const options = check({ group: 'provider', from: 'latest', filter, signal: this.stopped })
    for await (const { resets } of watchChanges(readers, asWatch(options, key), closing)) {
      this.#mustCompare ||= resets.length > 0
      this.#mustRead = true
      this.#idleMs = IDLE_MS[0]
      this.#wake()
    }
    // A program may close its client without destroying the providers.
    if (!this.#hasUnsent) this.destroy()
    else throw new ClosedError('the cache of a provider with unsent changes', 'maybe')
  }

  async #run (): Promise<void> {
    for (let failures = 0; !this.stopped.aborted;) {
      const flushed = this.#flushes.length
      try {
        await this.#exchange()
      } catch (error) {
        if (error instanceof ClosedError) return // the watch ends too
        if (retryableOf(error) !== true) throw error
        this.setSynced(false)
        const forMs = backoffMs(++failures, intervals.connectorBackoffMs, MAX_BACKOFF_MS)
        await pauseUnlessAborted(this.#cache.ports.timers, forMs, this.stopped)
        continue
      }
      failures = 0
      for (const flush of this.#flushes.splice(0, flushed)) flush.resolve()
      this.setSynced(true)
      const isIdle = !this.#mustRead && !this.#mustCompare && !this.stopped.aborted &&
        this.#unsent.length + this.#flushes.length === 0
      if (isIdle) await this.#sleep()
    }
  }

  async #sleep (): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const timer = this.#cache.ports.timers.after(this.#idleMs, () => {
      this.#idleMs = Math.min(this.#idleMs * 2, IDLE_MS[1])
      this.#mustRead = true
      resolve()
    })
    this.#wake = resolve
    await promise
    timer.cancel()
  }

  async #exchange (): Promise<void> {
    // Without a generation, a read tells whether another writer has created the document.
    const isNew = this.generation === undefined && this.#unsent.length > 0
    if (this.#mustCompare || this.#mustRead || isNew) await this.#read()
    if (this.#mustCompare) await this.#read()
    const { length } = this.#unsent
    if (length === 0) return
    const options: AckOptions & RetriedOptions = { [IS_RETRIED]: () => true }
    const update = yjs().mergeUpdates(this.#unsent)
    await this.#documents.write({ reader: this.#reader, doc: this.doc, update }, options)
    this.#setUnsent(this.#unsent.slice(length))
  }

  #setUnsent (updates: Uint8Array[]): void {
    this.#unsent = updates
    this.#unsentBytes = updates.reduce((sum, { length }) => sum + length, 0)
  }

  async #read (): Promise<void> {
    const Y = yjs()
    const isWhole = this.#mustCompare
    if (isWhole) this.#reader.rewind()
    this.#mustRead = this.#mustCompare = false
    const news = await this.#reader.read({ signal: this.stopped }).catch((error: unknown) => {
      this.#mustRead = true
      this.#mustCompare ||= isWhole
      throw error
    })
    this.stopped.throwIfAborted()
    if (isWhole) {
      this.#setUnsent(difference(this.doc, news.updates))
      this.#hasOverflowed = false
    }
    this.#mustCompare = !isWhole && (this.#mustCompare || news.lacksEarlier)
    if (news.updates.length === 0) return
    Y.transact(
      this.doc,
      () => {
        for (const update of news.updates) Y.applyUpdate(this.doc, update, this)
      },
      this,
      false
    )
  }
}

/** What a Y.Doc has beyond these updates. A state vector would not tell which deletions. */
function difference (doc: Yjs.Doc, updates: readonly Uint8Array[]): Uint8Array[] {
  const Y = yjs()
  const [stored, missing] = [new Y.Doc(), [] as Uint8Array[]]
  for (const update of updates) Y.applyUpdate(stored, update)
  stored.on('update', (update: Uint8Array) => missing.push(update))
  Y.applyUpdate(stored, Y.encodeStateAsUpdate(doc, Y.encodeStateVector(stored)))
  return missing
}
