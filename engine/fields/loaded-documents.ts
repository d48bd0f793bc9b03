/**
 * The Y.Docs of recently used documents, so that an edit costs as much as its update and not as
 * much as the document. They are found by the identity of their claims, so shards need not tell
 * when a record changes or leaves memory.
 */
import { own } from '../base/adopting.js'
import { RecentlyUsed } from '../base/recently-used.js'
import type { Value } from '../base/values.js'
import { jsonOf } from '../yjs/json.js'
import { yjs, type Yjs } from '../yjs/load.js'
import { bytesOfUpdate, isReplaced, isSame, seriesOf, type DocumentClaim, type StoredUpdate,
  type UpdateClaim } from './document-claims.js'

/** Of the updates of all Y.Docs in one cache of them. Many small items take far more as objects. */
export const MAX_LOADED_BYTES = 8 << 20
export const EMPTY_DOC_BYTES = 1024

export class CachedDocument {
  readonly doc: Yjs.Doc = new (yjs().Doc)()
  /** About how many bytes of content were deleted since the last snapshot. */
  deleted = 0
  /** The first part of each update that it has. */
  applied = new Set<UpdateClaim>()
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
    return own(this.#json ??= jsonOf(this.doc)) // a reader may change its bytes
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

/** The key of a document is its largest claim, which is the least likely to be replaced. */
const loaded = new RecentlyUsed<DocumentClaim, CachedDocument>(MAX_LOADED_BYTES)

/** Removes the document from the cache. Call `keep` afterwards, unless it has a refused update. */
export function takeDocument (claims: readonly DocumentClaim[]): CachedDocument {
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
    const document = new CachedDocument()
    const failed = apply(document, usable)
    if (failed === undefined) {
      document.applied = new Set(updates.map(([head]) => head))
      return document
    }
    usable = usable.filter(update => update !== failed)
  }
}

/** @param claims all that it stands for */
export function keep (document: CachedDocument, claims: readonly DocumentClaim[]): void {
  const updates = claims.filter(claim => claim.kind === 'update')
  const key = updates.reduce((a, b) => b.bytes.length > a.bytes.length ? b : a)
  loaded.put(key, document, updates.reduce((sum, it) => sum + it.bytes.length, EMPTY_DOC_BYTES))
}

/** Whether the claims have all that the document has. After a delete they do not. */
function isPartOf ({ applied }: CachedDocument, claims: readonly DocumentClaim[]): boolean {
  const gone = applied.difference(new Set(claims))
  return gone.values().every(old => claims.some(it => isReplaced(old, it) || isSame(old, it)))
}

/** @returns the update at which Yjs failed, if it did. The document is unusable then */
function apply (
  document: CachedDocument,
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
