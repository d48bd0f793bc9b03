/**
 * The Y.Docs in which `edit` runs its functions.
 *
 * They are kept between calls. A new one would have to fetch the whole document, and its client id
 * would stay in the document for ever. A kept one is dropped after any failure, so that a change
 * which was refused does not go out with a later one.
 */
import type { CallOptions } from '../../engine/calls/call.js'
import { RecentlyUsed } from '../../engine/base/recently-used.js'
import { errorCodeOf } from '../../engine/base/thrown.js'
import { BusyError } from '../../engine/errors.js'
import { EMPTY_DOC_BYTES, MAX_LOADED_BYTES } from '../../engine/fields/loaded-documents.js'
import type { Limits } from '../../engine/limits.js'
import type { Ports } from '../../engine/ports.js'
import { yjs, type Yjs } from '../../engine/yjs/load.js'
import type { DocumentNews, DocumentReader } from '../../pubsub/views/document-reader.js'
import { givenAtOnce } from '../guards/checks.js'
import { drawIncarnation } from '../incarnation.js'

interface Kept {
  readonly reader: DocumentReader
  readonly doc: Yjs.Doc
  bytes: number
}

type Change = (doc: Yjs.Doc) => unknown
export type WriteChange = (change: DocumentChange, leftMs: number) => Promise<void>

export interface DocumentChange {
  readonly reader: DocumentReader
  /** Has the update. */
  readonly doc: Yjs.Doc
  readonly update: Uint8Array
}

export class DocumentEdits {
  /** By key and field. */
  readonly #kept = new RecentlyUsed<string, Kept>(MAX_LOADED_BYTES)
  /** By key and field, the end of the last edit. */
  readonly #queues = new Map<string, Promise<unknown>>()
  #queued = 0

  constructor (private readonly ports: Ports, private readonly limits: Limits) {}

  /**
   * Edits of one document run one after the other, since each builds on the one before.
   * @param reader a new one, in case no document is kept
   * @returns whether it wrote anything
   */
  run (
    reader: DocumentReader,
    options: CallOptions & { readonly timeoutMs: number },
    change: Change,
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
      const kept = await refreshed(this.#kept.take(name), options) ??
        await this.#load(reader, { ...options, timeoutMs: leftMs() })
      const update = updateOf(kept.doc, change)
      if (update !== undefined) await write({ ...kept, update }, leftMs())
      this.#kept.put(name, kept, EMPTY_DOC_BYTES + kept.bytes + (update?.length ?? 0))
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

  async #load (reader: DocumentReader, options: CallOptions): Promise<Kept> {
    const kept = { reader, doc: new (yjs().Doc)(), bytes: 0 }
    kept.doc.clientID = drawIncarnation(this.ports)
    apply(kept, await reader.read(options))
    return kept
  }
}

/** @returns undefined if it cannot be used any more */
async function refreshed (kept: Kept | undefined, options: CallOptions): Promise<Kept | undefined> {
  if (kept === undefined) return undefined
  const news = await kept.reader.read(options).catch((error: unknown) => {
    if (errorCodeOf(error) !== 'DOCUMENT_DELETED') throw error
  })
  if (news === undefined || news.lacksEarlier) return undefined
  apply(kept, news)
  return kept
}

function updateOf (doc: Yjs.Doc, change: Change): Uint8Array | undefined {
  const updates: Uint8Array[] = []
  const collect = (update: Uint8Array): number => updates.push(update)
  doc.on('update', collect)
  doc.transact(() => givenAtOnce('edit', change(doc)))
  doc.off('update', collect)
  return updates.length === 0 ? undefined : yjs().mergeUpdates(updates)
}

function apply (kept: Kept, { updates, bytes }: DocumentNews): void {
  for (const update of updates) yjs().applyUpdate(kept.doc, update)
  kept.bytes = bytes
}
