/**
 * Reading the blocks for one partial shard. Each block is read once, and checked against its
 * checksum.
 */
import { decodeBlock, type Block } from '../blocks/block.js'
import type { Entry } from '../record/entry.js'
import type { Limits } from '../limits.js'
import type { Snapshot } from '../blocks/snapshot.js'
import { StoreError } from '../errors.js'
import { checksum32 } from '../base/hash.js'
import { chunksOf } from '../base/pieces.js'
import { decodeEntries } from '../log/update.js'
import { entriesInPage, pageOfKey } from '../blocks/key-pages.js'

/** The key pages of this many keys are read in parallel. */
const KEYS_AT_ONCE = 8
/**
 * A lookup of keys cannot end early as a page of changes can, so it may read as many blocks as this
 * many pages.
 */
const KEY_READ_FACTOR = 4

export interface BlockSource {
  /** Null for a shard that was never compacted. */
  readonly snapshot: Snapshot | null
  /** `Store.readBlock` for this shard. */
  readonly read: (index: number) => Promise<Uint8Array | undefined>
  readonly limits: Limits
  /** Runs a chunk of work in a time slice that has budget left. */
  readonly inTurn: <T>(chunk: () => T) => Promise<T>
}

/** The store returned something other than what was written. Nothing changed. */
export class DamageError extends StoreError {
  constructor (message: string) {
    super(message, undefined, { changed: 'no' })
  }
}

/**
 * Up to this stored size, one partial shard may read all blocks of a shard, even half-empty ones.
 */
export function mostBytesForAnyKeys (limits: Limits): number {
  return KEY_READ_FACTOR * limits.maxBlockLooksPerPage * limits.maxColdBlockBytes / 2
}

/** @throws DamageError, StoreError */
export async function checkedBlock (
  { snapshot, read }: BlockSource,
  index: number
): Promise<Uint8Array> {
  const bytes = await read(index)
  if (bytes !== undefined && checksum32(bytes) === snapshot?.checksums[index]) return bytes
  throw new DamageError(
    `block ${index} does not match its snapshot: it is damaged, or the shard was compacted ` +
      'meanwhile'
  )
}

export class BlockReads {
  readonly #source: BlockSource
  readonly #read = new Map<number, Promise<Uint8Array>>()
  readonly #keys = new Set<string>()
  /**
   * By block, the positions of the entries that may have one of the keys. Null means that all are
   * searched.
   */
  readonly #places = new Map<number, Set<number> | null>()

  constructor (source: BlockSource) {
    this.#source = source
  }

  /** How many blocks and key pages it has requested. */
  get looks (): number {
    return this.#read.size
  }

  async block (index: number): Promise<Block> {
    return decodeBlock(await this.#once(index))
  }

  wants (key: string): boolean {
    return this.#keys.has(key)
  }

  /**
   * Locates a record, and starts reading its blocks.
   * @returns false if it has too many entries or blocks
   */
  async want (key: string): Promise<boolean> {
    const { snapshot, limits } = this.#source
    this.#keys.add(key)
    if (snapshot === null) return true
    const { directory, keyPages } = snapshot
    if (keyPages === 0) {
      this.search(0)
      return true
    }
    const page = await this.#once(directory.length + pageOfKey(key, keyPages))
    const entries = await this.#source.inTurn(() => entriesInPage(page, key))
    if (entries.length > limits.maxExcerptItems) return false
    const mostReads = this.looks + limits.maxBlockLooksPerPage
    for (const entry of entries) {
      const index = directory.findLastIndex(({ entriesBefore }) => entriesBefore <= entry)
      const places = this.#places.get(index) ?? new Set()
      this.#places.set(index, places.add(entry - (directory[index]?.entriesBefore ?? 0)))
      this.#once(index).catch(() => {}) // The error surfaces again when the block is needed.
      if (this.looks > mostReads) return false
    }
    return true
  }

  /** @returns false if the records are too many or too large for a partial shard */
  async wantAll (keys: readonly string[]): Promise<boolean> {
    const { maxBlockLooksPerPage, maxExcerptItems } = this.#source.limits
    if (keys.length > maxExcerptItems) return false
    for (const some of chunksOf(keys, KEYS_AT_ONCE)) {
      const fit = await Promise.all(some.map(key => this.want(key)))
      if (fit.includes(false) || this.looks > KEY_READ_FACTOR * maxBlockLooksPerPage) return false
    }
    return true
  }

  /** Adds a block that no key page covers to those that are searched for the wanted records. */
  search (index: number): void {
    this.#places.set(index, null)
  }

  /** The entries that the wanted records have in the indexed blocks, and in searched ones. */
  async wanted (): Promise<Entry[]> {
    const { limits, inTurn } = this.#source
    const found: Entry[] = []
    for (const [index, places] of this.#places) {
      const { update } = await this.block(index)
      const wants = (place: number, key: () => string): boolean =>
        places?.has(place) ?? this.#keys.has(key())
      for (const entry of await inTurn(() => decodeEntries(update, limits, wants))) {
        if (this.#keys.has(entry.key)) found.push(entry)
      }
    }
    return found
  }

  #once (index: number): Promise<Uint8Array> {
    const bytes = this.#read.get(index) ?? checkedBlock(this.#source, index)
    this.#read.set(index, bytes)
    return bytes
  }
}
