/**
 * The entries of an import on their way: they gather, and go to the holders of all their placement
 * groups at once. The next ones go when these are stored, so an import that ends has a last key.
 */
import { groupedBy } from '../../engine/base/grouped.js'
import { piecesOf } from '../../engine/base/pieces.js'
import { allOf } from '../../engine/calls/all-of.js'
import type { CallOptions } from '../../engine/calls/call.js'
import type { Entry } from '../../engine/record/entry.js'
import { claimsOf } from '../../engine/record/record.js'
import type { Fields } from '../../engine/base/values.js'
import type { ReadContext } from '../context.js'
import type { ImportLog } from './import-log.js'

/** The bytes of an update beside its entries: its head, and that of a section for each life. */
const HEAD_BYTES = 1024

export interface BatchesParts {
  readonly log: ImportLog
  readonly bounds: CallOptions & { readonly timeoutMs: number }
  /** How many stores must have an entry. Default: most of those that hold it at that time. */
  readonly stores: number | undefined
  readonly read: (keys: readonly string[]) => Promise<ReadonlyArray<Fields | undefined>>
  /** The cache has another value where a counter was to be imported. That value stays. */
  readonly onKept: (key: string, field: string) => void
}

interface ImportedItem {
  readonly entry: Entry
  readonly incarnation: number
}

export class ImportBatches {
  readonly #context: ReadContext
  readonly #parts: BatchesParts
  #items: ImportedItem[] = []
  #bytes = HEAD_BYTES

  constructor (context: ReadContext, parts: BatchesParts) {
    this.#context = context
    this.#parts = parts
  }

  hasRoomFor (bytes: number): boolean {
    const { limits, router: { shape } } = this.#context
    const most = Math.min(
      limits.maxWritesPerBatch * Math.ceil(shape.groups / 4),
      limits.maxItemsPerRequest
    )
    return this.#items.length < most && this.#bytes + bytes <= limits.maxDeltaBytes
  }

  add (entry: Entry, bytes: number, incarnation: number): void {
    this.#items.push({ entry, incarnation })
    this.#bytes += bytes
  }

  /** Resolves when all that was added is stored. @throws as RequestClient.askHolder */
  async send (): Promise<void> {
    const { router: { topology } } = this.#context
    const items = this.#items
    this.#items = []
    this.#bytes = HEAD_BYTES
    await this.#leaveCounters(items.map(({ entry }) => entry))
    const left = items.filter(({ entry }) =>
      entry.hasClaims || entry.clears || entry.shape.names.length > 0
    )
    const updates = [...groupedBy(left, ({ entry }) => topology.shardOf(entry.key))].map(
      ([shard, its]): [number, Uint8Array] => [shard, this.#parts.log.append(shard, its)]
    )
    const byGroup = [...groupedBy(updates, ([shard]) => topology.groupOf(shard))]
    for (const some of piecesOf(byGroup, Math.ceil(this.#context.limits.maxRequestsInFlight / 8))) {
      await allOf(some.map(([group, its]) => this.#store(group, its)), 'others may be imported')
    }
  }

  /** Sums add up: a counter that is there, perhaps the exported one itself, would count twice. */
  async #leaveCounters (entries: readonly Entry[]): Promise<void> {
    const counting = entries.filter(entry => claimsOf(entry).some(({ kind }) => kind === 'once'))
    if (counting.length === 0) return
    const records = await this.#parts.read(counting.map(({ key }) => key))
    counting.forEach(({ key, extra }, i) => {
      const record = records[i]
      if (record === undefined || extra === null) return
      extra.claims = extra.claims.filter(claim => {
        if (claim.kind !== 'once' || !Object.hasOwn(record, claim.field)) return true
        if (record[claim.field] !== claim.by) this.#parts.onKept(key, claim.field)
        return false
      })
    })
  }

  async #store (group: number, updates: Array<[number, Uint8Array]>): Promise<void> {
    const { router, requests } = this.#context
    const { bounds, stores = null } = this.#parts
    const { cache, topology: { shape } } = router
    const request = { cache, shape, updates, stores, timeoutMs: Math.ceil(bounds.timeoutMs / 4) }
    await requests.askHolder(router, group, 'import', request, requests.begin(bounds))
  }
}
