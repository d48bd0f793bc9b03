/**
 * Batches the entries of an import, and sends each batch to the replicas of all its placement
 * groups at once. The next batch is sent only when the previous one is stored, so an interrupted
 * import has a last key to resume from.
 */
import { ROW_BYTES, rowsOf, tableOf, type CompactedTombstone } from '../../engine/archive/table.js'
import { firstShards, type Topology } from '../../engine/topology/topology.js'
import { groupedBy } from '../../engine/base/grouped.js'
import { packIntoBatches, chunksOf } from '../../engine/base/pieces.js'
import { allOf } from '../../engine/calls/all-of.js'
import type { CallOptions } from '../../engine/calls/call.js'
import { encodeCursor, type Cursor } from '../../engine/cursor.js'
import { timeSlicerOf } from '../../engine/turns.js'
import { splitIntoRequests } from '../../replication/messages/shard-lists.js'
import type { NamedCursor } from '../../storage/committed-cursors.js'
import type { ReadContext } from '../context.js'
import type { RequestBody } from '../requests/request-protocol.js'
import { decodeSentEntries } from '../requests/sent-entries.js'
import type { EntryToImport, TombstonesToImport } from './exported.js'
import type { ImportLog } from './import-log.js'
import { ExistingRecord, type OnLeftOut } from './standing-record.js'
import { inheritEncodedCursors } from '../../engine/split/inherited-cursors.js'
import { partitionDelta } from '../../engine/split/parting.js'
import { unlessSplit } from '../requests/across-splits.js'

/** The overhead of an update: its header, and a section header for each incarnation. */
const HEAD_BYTES = 1024

export interface BatchesParts {
  readonly log: ImportLog
  readonly bounds: CallOptions & { readonly timeoutMs: number }
  /** How many stores must have an entry. Default: those of all in-sync replicas. */
  readonly stores: number | undefined
  readonly takesForgotten: boolean
  readonly onLeftOut: OnLeftOut
}

export interface ImportedItem extends EntryToImport {
  readonly incarnation: number
}

export class ImportBatches {
  readonly #context: ReadContext
  readonly #parts: BatchesParts
  #items: ImportedItem[] = []
  #bytes = HEAD_BYTES
  /**
   * The last record that was looked up, so that a record which spans many batches is read only
   * once.
   */
  #last: readonly [key: string, record: ExistingRecord] | undefined

  constructor (context: ReadContext, parts: BatchesParts) {
    this.#context = context
    this.#parts = parts
  }

  hasCapacityFor (bytes: number): boolean {
    const { limits, router: { shape } } = this.#context
    const most = Math.min(
      limits.maxWritesPerBatch * Math.ceil(shape.groups / 4),
      limits.maxItemsPerRequest
    )
    return this.#items.length < most && this.#bytes + bytes <= limits.maxDeltaBytes
  }

  add (item: ImportedItem): void {
    this.#items.push(item)
    this.#bytes += item.bytes
  }

  /**
   * Resolves when everything that was added is stored.
   * @throws the errors of RequestClient.askReplica
   */
  async send (): Promise<void> {
    const { router: { topology }, ports } = this.#context
    const turns = timeSlicerOf(ports)
    const items = this.#items
    this.#items = []
    this.#bytes = HEAD_BYTES
    const records = await this.#fetchExisting([...new Set(items.map(({ entry }) => entry.key))])
    const left: ImportedItem[] = []
    for (const item of items) {
      if (turns.isOver()) await turns.next()
      const { key } = item.entry
      const record = records.get(key) as ExistingRecord
      this.#last = [key, record]
      if (record.fit(item, this.#parts.onLeftOut)) left.push(item)
    }
    this.#parts.log.follow(topology)
    const updates = [...groupedBy(left, ({ entry }) => topology.shardOf(entry.key))].map(
      ([shard, its]): [number, Uint8Array] => [shard, this.#parts.log.append(shard, its)]
    )
    await this.#byGroup(
      updates,
      ([shard]) => shard,
      (group, its) => this.#store(group, { updates: its, cursors: [] })
    )
  }

  /**
   * Resolves when the tombstones are stored.
   * @throws the errors of `send`
   */
  async sendTombstones ({ table, newest, shard }: TombstonesToImport): Promise<void> {
    const { router, limits } = this.#context
    const most = Math.max(1, Math.floor((limits.maxDeltaBytes - HEAD_BYTES) / ROW_BYTES))
    for (const rows of chunksOf([...rowsOf(table)], most)) {
      const { topology } = router
      this.#parts.log.follow(topology)
      const byShard = new Map<number, CompactedTombstone[]>()
      const possible = rows.some(({ route }) => route === undefined)
        ? shardsSharingKeys(topology, shard)
        : []
      for (const row of rows) {
        const shards = row.route === undefined ? possible : [topology.shardOfRoute(row.route)]
        for (const each of shards) byShard.getOrInsert(each, []).push(row)
      }
      const updates = [...byShard].map(([each, its]): [number, Uint8Array] => [
        each,
        this.#parts.log.appendTombstones(each, tableOf(its), newest)
      ])
      await this.#byGroup(updates, ([each]) => each, async (group, its) => {
        for (const some of packIntoBatches(its, ([, { length }]) => length, {
          maxBytes: limits.maxDeltaBytes,
          maxItems: limits.maxItemsPerRequest
        })) {
          await this.#store(group, { updates: some.items, cursors: [] })
        }
      })
    }
  }

  /** Resolves when these cursors are in as many stores as the entries. */
  async commit (consumerGroup: string, cursors: readonly Cursor[]): Promise<void> {
    const { limits } = this.#context
    const named = cursors.map((
      cursor
    ): NamedCursor => [cursor.shard, consumerGroup, encodeCursor(cursor)])
    await this.#byGroup(named, ([shard]) => shard, async (group, its) => {
      for (const some of splitIntoRequests(its, limits, limits.maxCursorsPerCommit)) {
        await this.#store(group, { updates: [], cursors: some })
      }
    })
  }

  async #fetchExisting (keys: readonly string[]): Promise<Map<string, ExistingRecord>> {
    const { router, requests, limits } = this.#context
    const { cache, topology } = router
    const { bounds } = this.#parts
    const records = new Map(this.#last === undefined ? [] : [this.#last])
    const unknown = keys.filter(key => !records.has(key))
    await this.#byGroup(unknown, key => topology.shardOf(key), async (group, left) => {
      while (left.length > 0) {
        const request = { cache, shape: topology.shape, keys: left }
        const found = await requests.askReplica(
          router,
          group,
          'standing',
          request,
          requests.begin(bounds)
        )
        left.splice(0, found.length).forEach((key, i) => {
          const { entries, ...dropped } = found[i] as typeof found[number]
          const forgotten = this.#parts.takesForgotten ? -1 : dropped.forgotten || -1
          records.set(
            key,
            new ExistingRecord(decodeSentEntries(entries, limits), forgotten)
          )
        })
      }
    })
    return records
  }

  /** Does the work of many placement groups at once. */
  async #byGroup<T> (
    items: readonly T[],
    shardOf: (item: T) => number,
    work: (group: number, its: T[]) => Promise<void>
  ): Promise<void> {
    const { router: { topology }, limits } = this.#context
    const groups = [...groupedBy(items, item => topology.groupOf(shardOf(item)))]
    for (const some of chunksOf(groups, Math.ceil(limits.maxRequestsInFlight / 8))) {
      await allOf(
        some.map(([group, its]) => work(group, its)),
        'other entries may have been imported'
      )
    }
  }

  async #store (group: number, what: Pick<RequestBody<'import'>, 'updates' | 'cursors'>): Promise<void> {
    const { router, requests, limits } = this.#context
    const { bounds, stores = null } = this.#parts
    const terms = { cache: router.cache, stores, timeoutMs: Math.ceil(bounds.timeoutMs / 4) }
    // The updates and cursors of a parent go to its child shards (SPEC R66).
    for (let isStored = false; !isStored;) {
      const { topology, topology: { shape } } = router
      this.#parts.log.follow(topology)
      const updates = what.updates.flatMap(update => partitionDelta(update, topology, limits))
      const cursors = [...groupedBy(what.cursors, ([, name]) => name)].flatMap(([name, its]) =>
        inheritEncodedCursors(its.map(([shard, , cursor]) => [shard, cursor]), topology, limits)
          .map(([child, bytes]): NamedCursor => [child, name, bytes])
      )
      const request = { ...terms, shape, updates, cursors }
      const storing = requests.askReplica(router, group, 'import', request, requests.begin(bounds))
      isStored = await unlessSplit(router, topology, storing) !== undefined
    }
  }
}

/**
 * The shards that may hold keys of a shard of another cache. Their numbers agree modulo the GCD of
 * the two shard counts.
 */
function shardsSharingKeys (
  topology: Topology,
  [shard, shards]: TombstonesToImport['shard']
): number[] {
  const gcd = (a: number, b: number): number => b === 0 ? a : gcd(b, a % b)
  const common = gcd(shards, firstShards(topology.shape))
  return [...topology.allShards()].filter(each => (topology.firstOf(each) - shard) % common === 0)
}
