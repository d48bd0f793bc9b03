/**
 * The Y.Docs of recently used documents, so that an edit costs as much as its update and not as
 * much as the document. They are found by the identity of their claims, so shards need not tell
 * when a record changes or leaves memory.
 */
import { RecentlyUsed } from '../base/recently-used.js'
import type { Value } from '../base/values.js'
import { jsonOf } from '../yjs/json.js'
import { yjs, type Yjs } from '../yjs/load.js'
import { bytesOfUpdate, isReplaced, isSame, seriesOf, type DocumentClaim, type StoredUpdate,
  type UpdateClaim } from './document-claims.js'

/** Of the updates of all Y.Docs in one cache of them. Many small items take far more as objects. */
export const MAX_LOADED_BYTES = 8 << 20
export const EMPTY_DOC_BYTES = 1024

export class LoadedDocument {
  readonly doc: Yjs.Doc = new (yjs().Doc)()
  /** Characters and other items that were deleted since the last snapshot. */
  deleted = 0
  /** The first part of each update that it has. */
  applied = new Set<UpdateClaim>()
  #json: Value | undefined

  constructor () {
    this.doc.on('afterTransaction', ({ deleteSet }) => {
      this.#json = undefined
      for (const ranges of deleteSet.clients.values()) {
        for (const { len } of ranges) this.deleted += len
      }
    })
  }

  get json (): Value {
    return this.#json ??= jsonOf(this.doc)
  }
}

/** Each by one of its claims. */
const loaded = new RecentlyUsed<DocumentClaim, LoadedDocument>(MAX_LOADED_BYTES)

/** Takes the document out of the cache. Hand it back with `keep`, unless it was changed in vain. */
export function takeDocument (claims: readonly DocumentClaim[]): LoadedDocument {
  // Snapshots first: other updates would wait for them.
  const updates = seriesOf(claims).flatMap(series => series.updates)
    .sort(([a], [b]) => b.round - a.round)
  const key = claims.find(claim => loaded.has(claim))
  const cached = key && loaded.take(key)
  if (cached !== undefined && isPartOf(cached, claims) && apply(cached, updates) === undefined) {
    return cached
  }
  // An update can be valid by itself and break Yjs together with another. It is left out.
  for (let usable = updates;;) {
    const document = new LoadedDocument()
    const failed = apply(document, usable)
    if (failed === undefined) {
      document.applied = new Set(updates.map(([head]) => head))
      return document
    }
    usable = usable.filter(update => update !== failed)
  }
}

/** @param claims all that it stands for */
export function keep (document: LoadedDocument, claims: readonly DocumentClaim[]): void {
  const updates = claims.filter(claim => claim.kind === 'update')
  // The largest one stays longest.
  const key = updates.reduce((a, b) => b.bytes.length > a.bytes.length ? b : a)
  loaded.put(key, document, updates.reduce((sum, it) => sum + it.bytes.length, EMPTY_DOC_BYTES))
}

/** Whether the claims have all that the document has. After a delete they do not. */
function isPartOf ({ applied }: LoadedDocument, claims: readonly DocumentClaim[]): boolean {
  const gone = applied.difference(new Set(claims))
  return gone.values().every(old => claims.some(it => isReplaced(old, it) || isSame(old, it)))
}

/** @returns the update at which Yjs failed, if it did. The document is unusable then */
function apply (
  document: LoadedDocument,
  updates: readonly StoredUpdate[]
): StoredUpdate | undefined {
  const Y = yjs()
  for (const update of updates) {
    if (document.applied.has(update[0])) continue
    try {
      Y.applyUpdate(document.doc, bytesOfUpdate(update))
    } catch {
      return update
    }
    if (update[0].round > 0) document.deleted = 0
  }
  document.applied = new Set(updates.map(([head]) => head))
  return undefined
}
