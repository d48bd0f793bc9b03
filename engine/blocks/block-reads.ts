/** The blocks that one get or one page reads of a snapshot: each once, and checked. */
import { groupedBy } from '../base/grouped.js'
import { checksum32 } from '../base/hash.js'
import { StoreError } from '../errors.js'
import type { Limits } from '../limits.js'
import { decodeEntries } from '../log/update.js'
import type { Entry } from '../record/entry.js'
import { decodeBlock, type Block } from './block.js'
import { entriesInPage, pageOfKey } from './key-pages.js'
import type { Snapshot } from './snapshot.js'

export interface BlockSource {
  readonly snapshot: Snapshot
  /** As Store.readBlock, for one shard. */
  readonly read: (index: number) => Promise<Uint8Array | undefined>
  readonly limits: Limits
}

export class BlockReads {
  /** How often a block or a key page was looked into. */
  looks = 0
  readonly #source: BlockSource
  readonly #read = new Map<number, Promise<Uint8Array>>()

  constructor (source: BlockSource) {
    this.#source = source
  }

  async block (index: number): Promise<Block> {
    return decodeBlock(await this.#bytes(index))
  }

  /** Has the store read a block while the one before is decoded. */
  ahead (index: number): void {
    this.#once(index).catch(() => {}) // it fails again where the block is needed
  }

  /** The entries of a record in the indexed blocks. */
  async entriesOf (key: string): Promise<Entry[]> {
    const found: Entry[] = []
    for (const [index, wants] of await this.#placesOf(key)) {
      const { update } = await this.block(index)
      for (const entry of decodeEntries(update, this.#source.limits, wants)) {
        if (entry.key === key) found.push(entry)
      }
    }
    return found
  }

  async #placesOf (key: string): Promise<Array<[index: number, (place: number) => boolean]>> {
    const { directory, keyPages } = this.#source.snapshot
    if (keyPages === 0) return [[0, () => true]]
    const page = await this.#bytes(directory.length + pageOfKey(key, keyPages))
    const byBlock = groupedBy(
      entriesInPage(page, key),
      entry => directory.findLastIndex(({ entriesBefore }) => entriesBefore <= entry)
    )
    return [...byBlock].map(([index, entries]) => {
      const places = new Set(entries.map(entry => entry - (directory[index]?.entriesBefore ?? 0)))
      return [index, place => places.has(place)]
    })
  }

  #bytes (index: number): Promise<Uint8Array> {
    this.looks++
    return this.#once(index)
  }

  #once (index: number): Promise<Uint8Array> {
    const bytes = this.#read.get(index) ?? this.#checked(index)
    this.#read.set(index, bytes)
    return bytes
  }

  async #checked (index: number): Promise<Uint8Array> {
    const bytes = await this.#source.read(index)
    if (bytes === undefined || checksum32(bytes) !== this.#source.snapshot.checksums[index]) {
      throw new StoreError(
        `block ${index} is not that of its snapshot: it is damaged, or the shard was folded again`,
        undefined,
        { changed: 'no' }
      )
    }
    return bytes
  }
}
