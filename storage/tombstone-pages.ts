/** Reads the pages of compacted tombstones for the shards of a cache, and keeps the latest. */
import type { PageReader, TombstonePages } from '../engine/archive/pages.js'
import { EMPTY_TABLE, readTable, type TombstoneTable } from '../engine/archive/table.js'
import { checksum32 } from '../engine/base/hash.js'
import { listOf } from '../engine/base/pieces.js'
import type { Limits } from '../engine/limits.js'
import type { Store } from './store.js'

export class TombstonePageReader implements PageReader {
  /** Shards that have lost compacted tombstones, until these are fetched from another replica. */
  readonly incomplete = new Set<number>()
  readonly #cached = new Map<string, TombstoneTable>()

  constructor (
    private readonly store: Pick<Store, 'readBlock' | 'readBlockSync'>,
    private readonly limits: Pick<Limits, 'maxCachedTombstonePages'>,
    private readonly onIncomplete: (shard: number) => void
  ) {}

  read (shard: number, block: number, checksum: number): TombstoneTable {
    const name = nameOf(shard, block, checksum)
    const page = this.#cached.get(name) ??
      pageIn(this.store.readBlockSync?.(shard, block), checksum)
    if (page === undefined) this.onLost(shard)
    return this.#keep(name, page ?? EMPTY_TABLE)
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
    // A Map iterates in the order of insertion, so the first key is the least recently used.
    this.#cached.delete(name)
    this.#cached.set(name, page)
    if (this.#cached.size > this.limits.maxCachedTombstonePages) {
      this.#cached.delete(this.#cached.keys().next().value as string)
    }
    return page
  }

  onLost (shard: number): void {
    if (this.incomplete.has(shard)) return
    this.incomplete.add(shard)
    this.onIncomplete(shard)
  }
}

function nameOf (shard: number, block: number, checksum: number): string {
  return `${shard} ${block} ${checksum}`
}

function pageIn (block: Uint8Array | undefined, checksum: number): TombstoneTable | undefined {
  return block !== undefined && checksum32(block) === checksum ? readTable(block) : undefined
}
