/**
 * Reads pages of compacted tombstones from the store, with an LRU cache for all shards of a cache.
 */
import { type PageReader, type TombstonePages, EMPTY_TABLE, readTable,
  type TombstoneTable } from '../engine/tombstones/archive.js'
import { checksum32 } from '../engine/base/hash.js'
import { listOf, setNewest } from '../engine/base/collections.js'
import { StoreError } from '../engine/errors.js'
import type { Limits } from '../engine/limits.js'
import type { Store } from './store.js'

/** The setting that lists the incomplete shards, whose next snapshot would hide the damage. */
const INCOMPLETE = 'incomplete-tombstones'

export class TombstonePageReader implements PageReader {
  readonly #incomplete: Set<number>
  readonly #cached = new Map<string, TombstoneTable>()

  /** @throws StoreError */
  constructor (
    private readonly store: Pick<Store, 'readBlock' | 'readBlockSync' | 'getMeta' | 'setMeta'>,
    private readonly limits: Pick<Limits, 'maxCachedTombstonePages'>,
    private readonly onIncomplete: (shard: number) => void
  ) {
    this.#incomplete = new Set(store.getMeta(INCOMPLETE)?.match(/\d+/g)?.map(Number))
  }

  read (shard: number, block: number, checksum: number): TombstoneTable {
    const name = nameOf(shard, block, checksum)
    const page = this.#cached.get(name) ??
      pageIn(this.store.readBlockSync?.(shard, block), checksum)
    if (page !== undefined) return this.#keep(name, page)
    this.onLost(shard)
    return EMPTY_TABLE
  }

  /** Caches the next pages that are to be loaded. @throws StoreError */
  async prefetch (shard: number, pages: TombstonePages, most: number): Promise<void> {
    const { firstBlock, from, checksums, firstHashes: { length } } = pages
    const blocks = listOf(Math.min(most, length - from), i => firstBlock + from + i)
    await Promise.all(blocks.map(async block => {
      const checksum = checksums[block] as number
      const page = pageIn(await this.store.readBlock(shard, block), checksum)
      if (page !== undefined) this.#keep(nameOf(shard, block, checksum), page)
    }))
  }

  #keep (name: string, page: TombstoneTable): TombstoneTable {
    setNewest(this.#cached, name, page, this.limits.maxCachedTombstonePages)
    return page
  }

  /** Whether the shard has lost compacted tombstones, and not fetched them again yet. */
  isIncomplete (shard: number): boolean {
    return this.#incomplete.has(shard)
  }

  onLost (shard: number): void {
    if (this.#incomplete.has(shard)) return
    this.#incomplete.add(shard)
    this.#saveIncomplete()
    this.onIncomplete(shard)
  }

  /** Call this when the shard has all its compacted tombstones again, or has left this node. */
  onComplete (shard: number): void {
    if (this.#incomplete.delete(shard)) this.#saveIncomplete()
  }

  #saveIncomplete (): void {
    try {
      this.store.setMeta(INCOMPLETE, [...this.#incomplete].join())
    } catch (error) {
      // This may run within a merge, which cannot stop. The next commit reports a failing store.
      if (!(error instanceof StoreError)) throw error
    }
  }
}

function nameOf (shard: number, block: number, checksum: number): string {
  return `${shard} ${block} ${checksum}`
}

function pageIn (block: Uint8Array | undefined, checksum: number): TombstoneTable | undefined {
  return block !== undefined && checksum32(block) === checksum ? readTable(block) : undefined
}
