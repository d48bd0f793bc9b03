/**
 * A cache of the Y.Docs of recently used documents, so that the cost of an edit depends on the
 * update and not on the document. It is keyed by the object identity of field states, so shards
 * need not invalidate it when a record changes or is evicted.
 */
import { frozenCopy } from '../base/adopting.js'
import { LruCache } from '../base/recently-used.js'
import type { Value } from '../base/values.js'
import { jsonOf } from '../yjs/json.js'
import { yjs, type Yjs } from '../yjs/load.js'
import { bytesOfUpdate, isReplaced, isSame, seriesOf, type DocumentState, type StoredUpdate,
  type UpdateState } from './document-claims.js'

/** Limits the total update size in one cache of Y.Docs. As objects, small items take far more. */
export const MAX_LOADED_BYTES = 8 << 20
export const EMPTY_DOC_BYTES = 1024

export class CachedDocument {
  readonly doc: Yjs.Doc = new (yjs().Doc)()
  /** About how many bytes of content were deleted since the last snapshot. */
  deleted = 0
  /** The first part of each update that was applied to `doc`. */
  applied = new Set<UpdateState>()
  #json: Value | undefined

  constructor () {
    const Y = yjs()
    // Yjs drops deleted content only after this event.
    this.doc.on('afterTransaction', transaction => {
      this.#json = undefined
      Y.iterateDeletedStructs(transaction, transaction.deleteSet, struct => {
        if (!(struct instanceof Y.Item)) return
        const { content } = struct
        this.deleted += bytesOf(
          content instanceof Y.ContentString ? content.str : valuesIn(content)
        )
      })
    })
  }

  get json (): Value {
    // copied, because a reader may modify byte arrays
    return frozenCopy(this.#json ??= jsonOf(this.doc))
  }
}

function valuesIn (content: Yjs.Item['content']): unknown {
  const Y = yjs()
  // The content of a shared type has items of its own.
  if (content instanceof Y.ContentType || content instanceof Y.ContentDoc) return null
  if (content instanceof Y.ContentFormat) return content.value
  return content instanceof Y.ContentEmbed ? content.embed : content.getContent()
}

function bytesOf (value: unknown): number {
  if (typeof value === 'string') return Buffer.byteLength(value)
  if (value instanceof Uint8Array) return value.length
  if (typeof value !== 'object' || value === null) return 2
  return Object.entries(value).reduce((sum, [name, item]) => sum + name.length + bytesOf(item), 0)
}

/** The key of a document is its largest field state, which is the least likely to be replaced. */
const documentCache = new LruCache<DocumentState, CachedDocument>(MAX_LOADED_BYTES)

/**
 * Takes the document out of the cache, or builds it. Call `cacheDocument` afterwards, unless a
 * rejected update was applied to it.
 */
export function takeDocument (fieldStates: readonly DocumentState[]): CachedDocument {
  // Apply snapshots first, because the other updates depend on them.
  const updates = seriesOf(fieldStates).flatMap(series => series.updates)
    .sort(([a], [b]) => b.round - a.round)
  const key = fieldStates.find(fieldState => documentCache.has(fieldState))
  const cached = key && documentCache.take(key)
  if (cached !== undefined && isPartOf(cached, fieldStates) && applyUpdates(cached, updates) === undefined) {
    return cached
  }
  // An update that is valid alone can break Yjs in combination with another. It is skipped.
  for (let usable = updates;;) {
    const cachedDoc = new CachedDocument()
    const failed = applyUpdates(cachedDoc, usable)
    if (failed === undefined) {
      cachedDoc.applied = new Set(updates.map(([head]) => head))
      return cachedDoc
    }
    usable = usable.filter(update => update !== failed)
  }
}

/** @param fieldStates all the states that the document represents */
export function cacheDocument (cachedDoc: CachedDocument, fieldStates: readonly DocumentState[]): void {
  const updates = fieldStates.filter(fieldState => fieldState.kind === 'update')
  const key = updates.reduce((a, b) => b.bytes.length > a.bytes.length ? b : a)
  documentCache.put(key, cachedDoc, updates.reduce((sum, it) => sum + it.bytes.length, EMPTY_DOC_BYTES))
}

/** Whether the states contain everything in the cached document. After a delete they do not. */
function isPartOf ({ applied }: CachedDocument, fieldStates: readonly DocumentState[]): boolean {
  const gone = applied.difference(new Set(fieldStates))
  return gone.values().every(old => fieldStates.some(it => isReplaced(old, it) || isSame(old, it)))
}

/** @returns the update on which Yjs failed, if any. The document is then unusable */
function applyUpdates (
  cachedDoc: CachedDocument,
  updates: readonly StoredUpdate[]
): StoredUpdate | undefined {
  const Y = yjs()
  for (const update of updates) {
    if (cachedDoc.applied.has(update[0])) continue
    try {
      Y.applyUpdate(cachedDoc.doc, bytesOfUpdate(update))
    } catch {
      return update
    }
    if (update[0].round > 0) cachedDoc.deleted = 0
  }
  cachedDoc.applied = new Set(updates.map(([head]) => head))
  return undefined
}
