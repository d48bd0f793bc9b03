/**
 * The Y.Docs in which `edit` runs its functions.
 *
 * They are cached between calls, because a new Y.Doc would have to fetch the whole document, and
 * its client id would stay in the document forever. A cached Y.Doc is dropped after any failure, so
 * that a rejected change is not sent with a later one.
 */
import type { CallOptions } from '../../engine/async/call.js'
import { LruCache } from '../../engine/base/collections.js'
import { errorCodeOf } from '../../engine/base/thrown.js'
import { BusyError } from '../../engine/errors.js'
import { EMPTY_DOC_BYTES, MAX_LOADED_BYTES } from '../../engine/fields/document.js'
import type { Limits } from '../../engine/limits.js'
import type { Ports } from '../../engine/ports.js'
import { yjs, type Yjs } from '../../engine/yjs/load.js'
import type { DocumentUpdates, DocumentReader } from '../../pubsub/client/key-reads.js'
import { requireSync } from '../guards/checks.js'
import { drawIncarnation } from '../context.js'

interface CachedDoc {
  readonly reader: DocumentReader
  readonly doc: Yjs.Doc
  bytes: number
}

type EditFunction = (doc: Yjs.Doc) => unknown
export type WriteChange = (change: DocumentChange, leftMs: number) => Promise<void>

export interface DocumentChange {
  readonly reader: DocumentReader
  /** Already contains the update. */
  readonly doc: Yjs.Doc
  readonly update: Uint8Array
}

export class DocumentEdits {
  /** By key and field. */
  readonly #cached = new LruCache<string, CachedDoc>(MAX_LOADED_BYTES)
  /** By key and field, a promise that resolves when the last queued edit has finished. */
  readonly #queues = new Map<string, Promise<unknown>>()
  #queued = 0

  constructor (private readonly ports: Ports, private readonly limits: Limits) {}

  /**
   * Edits of one document run one at a time, because each builds on the previous one.
   * @param reader a new reader, used if the document is not cached
   * @returns whether anything was written
   */
  run (
    reader: DocumentReader,
    options: CallOptions & { readonly timeoutMs: number },
    change: EditFunction,
    write: WriteChange
  ): Promise<boolean> {
    if (this.#queued >= this.limits.maxWritesInFlight) {
      return Promise.reject(new BusyError(`${this.#queued} edits are waiting. Await them first`))
    }
    const name = JSON.stringify([reader.key, reader.field])
    const start = async (): Promise<boolean> => {
      const { clock } = this.ports
      const endMs = clock.monotonicMs() + options.timeoutMs
      const leftMs = (): number => Math.max(0, Math.ceil(endMs - clock.monotonicMs()))
      const cached = await refreshed(this.#cached.take(name), options) ??
        await this.#load(reader, { ...options, timeoutMs: leftMs() })
      const update = updateOf(cached.doc, change)
      if (update !== undefined) await write({ ...cached, update }, leftMs())
      this.#cached.put(name, cached, EMPTY_DOC_BYTES + cached.bytes + (update?.length ?? 0))
      return update !== undefined
    }
    const done = this.#queues.get(name)?.then(start) ?? start()
    const ended: Promise<unknown> = done.catch(() => {}).then(() => {
      this.#queued--
      if (this.#queues.get(name) === ended) this.#queues.delete(name)
    })
    this.#queued++
    this.#queues.set(name, ended)
    return done
  }

  async #load (reader: DocumentReader, options: CallOptions): Promise<CachedDoc> {
    const cached = { reader, doc: new (yjs().Doc)(), bytes: 0 }
    cached.doc.clientID = drawIncarnation(this.ports)
    applyUpdates(cached, await reader.read(options))
    return cached
  }
}

/** Brings a cached document up to date. @returns undefined if it can no longer be used */
async function refreshed (
  cached: CachedDoc | undefined,
  options: CallOptions
): Promise<CachedDoc | undefined> {
  if (cached === undefined) return undefined
  const fetched = await cached.reader.read(options).catch((error: unknown) => {
    if (errorCodeOf(error) !== 'DOCUMENT_DELETED') throw error
  })
  if (fetched === undefined || fetched.lacksEarlier) return undefined
  applyUpdates(cached, fetched)
  return cached
}

function updateOf (doc: Yjs.Doc, change: EditFunction): Uint8Array | undefined {
  const updates: Uint8Array[] = []
  const collect = (update: Uint8Array): number => updates.push(update)
  doc.on('update', collect)
  doc.transact(() => requireSync('edit', change(doc)))
  doc.off('update', collect)
  return updates.length === 0 ? undefined : yjs().mergeUpdates(updates)
}

function applyUpdates (cached: CachedDoc, { updates, bytes }: DocumentUpdates): void {
  for (const update of updates) yjs().applyUpdate(cached.doc, update)
  cached.bytes = bytes
}
