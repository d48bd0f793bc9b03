/** What a provider and a mirror share: the events and states that Yjs bindings expect. */
import { EventEmitter } from 'node:events'
import { asError } from '../../engine/base/thrown.js'
import { describe } from '../../engine/checks/arguments.js'
import { ClosedError } from '../../engine/errors.js'
import { yjs, type Yjs } from '../../engine/yjs/load.js'
import { consumerPartsOf, type ConsumerParts } from '../../node/cache/internals.js'

interface BindingEvents {
  /** `synced` has changed. y-websocket emits both names. */
  sync: [synced: boolean]
  synced: [synced: boolean]
  /**
   * It has stopped for good, or could not store its last changes. Without a listener this is a
   * warning of the process.
   */
  error: [error: Error]
}

export class Binding extends EventEmitter<BindingEvents> {
  /** Why it has stopped, unless it was destroyed. */
  error: Error | undefined
  /** Resolves when it is first synced, and rejects if it stops before that. */
  readonly whenSynced: Promise<void>
  /** Is aborted with the reason when it stops. */
  protected readonly stopped: AbortSignal
  readonly #stopping = new AbortController()
  readonly #first = Promise.withResolvers<void>()
  #synced = false

  constructor (readonly doc: Yjs.Doc) {
    super()
    this.stopped = this.#stopping.signal
    this.whenSynced = this.#first.promise
    this.whenSynced.catch(() => {}) // nobody has to wait for it
    doc.on('destroy', this.#destroy)
  }

  /** Whether it has caught up with the cache. */
  get synced (): boolean {
    return this.#synced
  }

  protected setSynced (synced: boolean): void {
    if (synced === this.#synced || (synced && this.stopped.aborted)) return
    this.#synced = synced
    if (synced) this.#first.resolve()
    this.emit('synced', synced)
    this.emit('sync', synced)
  }

  readonly #destroy = (): void => this.destroy()

  /** Stops it. The Y.Doc stays as it is. */
  destroy (): void {
    this.#stop(new ClosedError('the binding to Yjs', 'maybe'))
  }

  protected fail (thrown: unknown): void {
    if (this.stopped.aborted) return
    const error = asError(thrown)
    this.error = error
    this.#stop(error)
    this.report(error)
  }

  protected report (error: Error): void {
    // Another process can cause this with a delete, which must not end this one.
    if (this.listenerCount('error') === 0) process.emitWarning(error)
    else this.emit('error', error)
  }

  #stop (reason: Error): void {
    this.doc.off('destroy', this.#destroy)
    this.#first.reject(reason)
    this.#stopping.abort(reason)
    this.setSynced(false)
  }
}

/** @throws TypeError */
export function partsOfCache (cache: unknown): ConsumerParts {
  const parts = consumerPartsOf.get(cache as object)
  if (parts !== undefined) return parts
  throw new TypeError(`expected a cache of a node or client, got ${describe(cache)}`)
}

/** @throws TypeError */
export function assertYjs (value: unknown, name: 'Doc' | 'Map'): void {
  if (value instanceof yjs()[name]) return
  throw new TypeError(
    `expected a Y.${name}, got ${describe(value)}. If it is one, the program has two copies of ` +
      'Yjs: see `npm ls yjs`, and do not both import and require it'
  )
}
