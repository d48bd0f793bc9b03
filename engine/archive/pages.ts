/**
 * Pages: compacted tombstones that are only on disk, as blocks of a shard's snapshot. Memory holds
 * a Bloom filter and the first hash of each page, about 1.6 bytes per tombstone.
 *
 * Pages are read synchronously, because the merge rules look up tombstones in the middle of writes
 * and merges. The filter answers all but one in 200 lookups of names that were never deleted.
 */
import type { ByteReader } from '../bytes/byte-reader.js'
import type { ByteWriter } from '../bytes/byte-writer.js'
import { findRow, hashAt, oldestIn, ROW_BYTES, type CompactedTombstone, type PurgeTimes,
  type TombstoneTable } from './table.js'

const BITS_PER_ROW = 11
const PROBES = 7

/** The metadata that a snapshot stores about its pages. */
export interface PageDirectory {
  /** The number of rows in all pages. */
  readonly size: number
  readonly firstHashes: BigUint64Array
  readonly filter: Uint8Array
  readonly oldest: PurgeTimes
}

export interface PageReader {
  /**
   * @returns an empty table if the block is damaged, after calling `onLost`
   * @throws StoreError if the store cannot be read now
   */
  readonly read: (shard: number, block: number, checksum: number) => TombstoneTable
  /** Reports that some tombstones of the shard must be fetched from another replica. */
  readonly onLost: (shard: number) => void
}

export interface TombstonePages extends PageDirectory {
  /** The number of the first page among the blocks of the snapshot. */
  readonly firstBlock: number
  /** The checksums of all blocks of the snapshot. */
  readonly checksums: readonly number[]
  /** The pages before this one have been loaded into memory. */
  readonly from: number
  /** Set by the shard that takes the pages over. */
  readonly source?: { readonly shard: number, readonly reader: PageReader }
}

/** Builds the directory while the pages are written, in ascending order. */
export class DirectoryBuilder {
  readonly #filter: Uint8Array
  readonly #firstHashes: bigint[] = []
  readonly #oldest = { deleteS: Infinity, expiryS: Infinity }
  #size = 0

  constructor (maxRows: number) {
    this.#filter = new Uint8Array(Math.ceil(maxRows * BITS_PER_ROW / 8))
  }

  get pages (): number {
    return this.#firstHashes.length
  }

  add (page: TombstoneTable): void {
    const [filter, { rows }, { deleteS, expiryS }] = [this.#filter, page, oldestIn(page)]
    for (let at = 0; at < rows.byteLength; at += ROW_BYTES) {
      for (let probe = 0; probe < PROBES; probe++) {
        const bit = bitOf(filter, rows.getUint32(at), rows.getUint32(at + 4), probe)
        filter[bit >>> 3] = (filter[bit >>> 3] as number) | 1 << (bit & 7)
      }
    }
    this.#firstHashes.push(hashAt(page, 0))
    this.#size += page.size
    this.#oldest.deleteS = Math.min(this.#oldest.deleteS, deleteS)
    this.#oldest.expiryS = Math.min(this.#oldest.expiryS, expiryS)
  }

  build (): PageDirectory {
    const firstHashes = BigUint64Array.from(this.#firstHashes)
    return { size: this.#size, firstHashes, filter: this.#filter, oldest: this.#oldest }
  }
}

/** Double hashing (Kirsch and Mitzenmacher, 2006), from the two halves of the hash. */
function bitOf (filter: Uint8Array, high: number, low: number, probe: number): number {
  return (low + probe * (high + probe)) % (filter.length * 8)
}

function mayHave ({ filter }: PageDirectory, hash: bigint): boolean {
  const [high, low] = [Number(hash >> 32n), Number(BigInt.asUintN(32, hash))]
  for (let probe = 0; probe < PROBES; probe++) {
    const bit = bitOf(filter, high, low, probe)
    if (((filter[bit >>> 3] as number) & 1 << (bit & 7)) === 0) return false
  }
  return true
}

/** The page in which a hash belongs; -1 if it is smaller than all. */
export function pageOf ({ firstHashes }: PageDirectory, hash: bigint): number {
  let from = 0
  for (let to = firstHashes.length; from < to;) {
    const middle = (from + to) >>> 1
    if ((firstHashes[middle] as bigint) <= hash) from = middle + 1
    else to = middle
  }
  return from - 1
}

/** @throws StoreError */
export function readPage (pages: TombstonePages, page: number): TombstoneTable {
  const { source, firstBlock, checksums } = pages
  if (source === undefined) throw new TypeError('these tombstone pages belong to no shard')
  return source.reader.read(source.shard, firstBlock + page, checksums[firstBlock + page] as number)
}

/** @throws StoreError */
export function findInPages (pages: TombstonePages, hash: bigint): CompactedTombstone | undefined {
  const page = mayHave(pages, hash) ? pageOf(pages, hash) : -1
  return page < pages.from ? undefined : findRow(readPage(pages, page), hash)
}

/** Writes the first hashes and, if there are pages, the row count, filter and oldest times. */
export function writeDirectory (writer: ByteWriter, directory: PageDirectory | undefined): void {
  writer.list([...directory?.firstHashes ?? []], hash => {
    writer.count(Number(hash >> 32n))
    writer.count(Number(BigInt.asUintN(32, hash)))
  })
  if (directory === undefined) return
  writer.count(directory.size)
  writer.bytes(directory.filter)
  writer.count(directory.oldest.deleteS)
  writer.count(directory.oldest.expiryS)
}

/** @throws RangeError */
export function readDirectory (reader: ByteReader): PageDirectory | undefined {
  const hashes = reader.list(() => BigInt(reader.count()) << 32n | BigInt(reader.count()))
  if (hashes.length === 0) return undefined
  const [size, filter] = [reader.count(), new Uint8Array(reader.bytes())]
  if (filter.length === 0) throw new RangeError('the filter of compacted tombstones is empty')
  const oldest = { deleteS: reader.count(), expiryS: reader.count() }
  return { size, firstHashes: BigUint64Array.from(hashes), filter, oldest }
}
