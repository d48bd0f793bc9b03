/**
 * The archive of a shard, which keeps a compacted tombstone for each name whose tombstone was
 * purged. It is immutable: each change creates a new archive that shares most of its memory with
 * the old one.
 *
 * New rows accumulate in sorted tables in memory, as in an LSM tree. Each table is at least twice
 * as large as the next, so adding a row copies O(log n) rows. A compaction of the shard moves all
 * of them to pages on disk.
 */
import type { ByteReader, ByteWriter } from '../base/bytes.js'
import { StoreError } from '../errors.js'

/**
 * Tables: compacted tombstones as fixed-size rows, sorted by hash. The same bytes are held in
 * memory, stored and sent, so a tombstone costs no object and a lookup is a binary search.
 *
 *   row   hash (8 bytes), version (8), stamp (8), second of the purge (4), route (4), flags (1)
 *
 * A table never changes once it is built.
 */
export interface Timestamped {
  readonly version: number
  readonly stamp: number
}

export interface CompactedTombstone extends Timestamped {
  /** The hash of the deleted name: a key, a field of a key, or an element of a set. */
  readonly hash: bigint
  /** When it was purged, in seconds since 1970. Retention counts from then. */
  readonly sinceS: number
  /** The routing hash of its key. Rows from earlier releases lack it. */
  readonly route?: number
  /**
   * Set if the name expired and was never deleted, or is the identity of an increment. Such rows
   * are kept for a limited time.
   */
  readonly isExpiry?: true
  /**
   * Set for a source position. When the row is dropped, its version (the offset) moves to the row
   * whose hash is its stamp (horizon.ts).
   */
  readonly isPosition?: true
}

export interface TombstoneTable {
  readonly size: number
  readonly rows: DataView
}

/** Two values of `sinceS`: one for deletes and one for expiries. */
export interface PurgeTimes {
  readonly deleteS: number
  readonly expiryS: number
}

export const ROW_BYTES = 33
export const LAST_SECOND = 0xffffffff
/** Sorts before every hash. */
export const BEFORE_ALL = -1n

const [VERSION_AT, STAMP_AT, SINCE_AT, ROUTE_AT, FLAGS_AT] = [8, 16, 24, 28, 32]
const IS_EXPIRY = 1
const HAS_ROUTE = 2
const IS_POSITION = 4

const MAX_INTERPOLATION_STEPS = 8
const halves = new DataView(new ArrayBuffer(8))

export const EMPTY_TABLE: TombstoneTable = tableOver(new Uint8Array(0))

export function isAfter (a: Timestamped, b: Timestamped): boolean {
  return a.version === b.version ? a.stamp > b.stamp : a.version > b.version
}

/** Merges two tombstones of the same name. The result does not depend on their order. */
function combineTombstones (a: CompactedTombstone, b: CompactedTombstone): CompactedTombstone {
  const { hash, version, stamp } = isAfter(b, a) ? b : a
  const route = Math.max(a.route ?? -1, b.route ?? -1)
  return {
    hash,
    version,
    stamp,
    sinceS: Math.max(a.sinceS, b.sinceS),
    ...route >= 0 && { route },
    ...a.isExpiry && b.isExpiry && { isExpiry: true },
    ...a.isPosition && b.isPosition && { isPosition: true }
  }
}

export function tableOf (tombstones: Iterable<CompactedTombstone>): TombstoneTable {
  const byHash = new Map<bigint, CompactedTombstone>()
  for (const each of tombstones) {
    const other = byHash.get(each.hash)
    byHash.set(each.hash, other === undefined ? each : combineTombstones(each, other))
  }
  const table = tableOver(new Uint8Array(byHash.size * ROW_BYTES))
  BigUint64Array.from(byHash.keys()).sort().forEach((hash, row) => {
    setRow(table, row, byHash.get(hash) as CompactedTombstone)
  })
  return table
}

function tableOver (bytes: Uint8Array): TombstoneTable {
  const rows = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  return { size: bytes.length / ROW_BYTES, rows }
}

function setRow ({ rows }: TombstoneTable, row: number, tombstone: CompactedTombstone): void {
  const { hash, version, stamp, sinceS, route, isExpiry, isPosition } = tombstone
  const at = row * ROW_BYTES
  rows.setBigUint64(at, hash)
  rows.setFloat64(at + VERSION_AT, version)
  rows.setFloat64(at + STAMP_AT, stamp)
  rows.setUint32(at + SINCE_AT, Math.min(sinceS, LAST_SECOND))
  rows.setUint32(at + ROUTE_AT, route ?? 0)
  rows.setUint8(
    at + FLAGS_AT,
    (isExpiry ? IS_EXPIRY : 0) | (route === undefined ? 0 : HAS_ROUTE) |
      (isPosition ? IS_POSITION : 0)
  )
}

function rowAt (table: TombstoneTable, row: number): CompactedTombstone {
  const [{ rows }, at, route] = [table, row * ROW_BYTES, routeAt(table, row)]
  return {
    hash: hashAt(table, row),
    version: rows.getFloat64(at + VERSION_AT),
    stamp: rows.getFloat64(at + STAMP_AT),
    sinceS: rows.getUint32(at + SINCE_AT),
    ...route !== undefined && { route },
    ...isExpiryAt(table, row) && { isExpiry: true },
    ...isPositionAt(table, row) && { isPosition: true }
  }
}

export function* rowsOf (table: TombstoneTable): Generator<CompactedTombstone, void> {
  for (let row = 0; row < table.size; row++) yield rowAt(table, row)
}

export function hashAt ({ rows }: TombstoneTable, row: number): bigint {
  return rows.getBigUint64(row * ROW_BYTES)
}

export function routeAt ({ rows }: TombstoneTable, row: number): number | undefined {
  const at = row * ROW_BYTES
  return (rows.getUint8(at + FLAGS_AT) & HAS_ROUTE) === 0
    ? undefined
    : rows.getUint32(at + ROUTE_AT)
}

function isExpiryAt ({ rows }: TombstoneTable, row: number): boolean {
  return (rows.getUint8(row * ROW_BYTES + FLAGS_AT) & IS_EXPIRY) !== 0
}

function isPositionAt ({ rows }: TombstoneTable, row: number): boolean {
  return (rows.getUint8(row * ROW_BYTES + FLAGS_AT) & IS_POSITION) !== 0
}

function isPurgedBefore (table: TombstoneTable, row: number, times: PurgeTimes): boolean {
  const sinceS = table.rows.getUint32(row * ROW_BYTES + SINCE_AT)
  return sinceS < (isExpiryAt(table, row) ? times.expiryS : times.deleteS)
}

/** The earliest purge times of deletes and of expiries. Each is LAST_SECOND if there are none. */
function oldestIn (table: TombstoneTable): PurgeTimes {
  const oldest = { deleteS: LAST_SECOND, expiryS: LAST_SECOND }
  for (let row = 0; row < table.size; row++) {
    const sinceS = table.rows.getUint32(row * ROW_BYTES + SINCE_AT)
    if (isExpiryAt(table, row)) oldest.expiryS = Math.min(oldest.expiryS, sinceS)
    else oldest.deleteS = Math.min(oldest.deleteS, sinceS)
  }
  return oldest
}

function findRow (table: TombstoneTable, hash: bigint): CompactedTombstone | undefined {
  const row = rowsUpTo(table, hash) - 1
  return row >= 0 && hashAt(table, row) === hash ? rowAt(table, row) : undefined
}

/** How many rows have this hash or a smaller one. */
function rowsUpTo ({ size, rows }: TombstoneTable, hash: bigint): number {
  // Comparing two numbers is faster than making one bigint.
  halves.setBigInt64(0, hash)
  const high = hash < 0n ? -1 : halves.getUint32(0)
  const low = halves.getUint32(4)
  let from = 0
  for (let to = size, guesses = 0; from < to; guesses++) {
    // Hashes are uniform, so a few interpolation steps save most cache misses of a binary search.
    const least = rows.getUint32(from * ROW_BYTES)
    const most = rows.getUint32((to - 1) * ROW_BYTES)
    const share = guesses < MAX_INTERPOLATION_STEPS && least < most
      ? (high - least) / (most - least)
      : 0.5
    const middle = from + Math.floor(Math.max(0, Math.min(1, share)) * (to - 1 - from))
    const at = middle * ROW_BYTES
    if ((rows.getUint32(at) - high || rows.getUint32(at + 4) - low) <= 0) from = middle + 1
    else to = middle
  }
  return from
}

/** A view, which shares the memory of the table. */
export function sliceOf (table: TombstoneTable, from: number, to: number): TombstoneTable {
  return tableOver(bytesOfTable(table).subarray(from * ROW_BYTES, to * ROW_BYTES))
}

export function bytesOfTable ({ rows }: TombstoneTable): Uint8Array {
  return new Uint8Array(rows.buffer, rows.byteOffset, rows.byteLength)
}

function mergeTables (a: TombstoneTable, b: TombstoneTable): TombstoneTable {
  if (a.size === 0 || b.size === 0) return a.size === 0 ? b : a
  const merged = tableOver(new Uint8Array((a.size + b.size) * ROW_BYTES))
  let [i, j, size] = [0, 0, 0]
  while (i < a.size || j < b.size) {
    const order = i === a.size ? 1 : j === b.size ? -1 : compareRows(a, i, b, j)
    if (order < 0) copyRow(a, i++, merged, size++)
    else if (order > 0) copyRow(b, j++, merged, size++)
    else setRow(merged, size++, combineTombstones(rowAt(a, i++), rowAt(b, j++)))
  }
  return trimmed(merged, size)
}

/** @returns the same table if all rows are kept */
export function filterTable (
  table: TombstoneTable,
  keeps: (row: number) => boolean
): TombstoneTable {
  const kept = tableOver(new Uint8Array(table.size * ROW_BYTES))
  let size = 0
  for (let row = 0; row < table.size; row++) if (keeps(row)) copyRow(table, row, kept, size++)
  return size === table.size ? table : trimmed(kept, size)
}

function trimmed (table: TombstoneTable, size: number): TombstoneTable {
  return size === table.size ? table : tableOver(bytesOfTable(table).slice(0, size * ROW_BYTES))
}

function compareRows (a: TombstoneTable, i: number, b: TombstoneTable, j: number): number {
  return a.rows.getUint32(i * ROW_BYTES) - b.rows.getUint32(j * ROW_BYTES) ||
    a.rows.getUint32(i * ROW_BYTES + 4) - b.rows.getUint32(j * ROW_BYTES + 4)
}

function copyRow (from: TombstoneTable, i: number, to: TombstoneTable, j: number): void {
  for (let at = 0; at < FLAGS_AT; at += 4) {
    to.rows.setInt32(j * ROW_BYTES + at, from.rows.getInt32(i * ROW_BYTES + at))
  }
  to.rows.setUint8(j * ROW_BYTES + FLAGS_AT, from.rows.getUint8(i * ROW_BYTES + FLAGS_AT))
}

/**
 * The table gets its own copy, because the bytes may be part of a large message.
 * @throws RangeError unless the bytes are valid rows in ascending order
 */
export function readTable (bytes: Uint8Array): TombstoneTable {
  const table = tableOver(new Uint8Array(bytes))
  if (!Number.isInteger(table.size)) throw new RangeError('a compacted tombstone is cut off')
  for (let row = 0; row < table.size; row++) {
    if (!isValidRow(table, row) || (row > 0 && compareRows(table, row - 1, table, row) >= 0)) {
      throw new RangeError(`the list of compacted tombstones is malformed at row ${row}`)
    }
  }
  return table
}

function isValidRow ({ rows }: TombstoneTable, row: number): boolean {
  const at = row * ROW_BYTES
  const flags = rows.getUint8(at + FLAGS_AT)
  return isTime(rows.getFloat64(at + VERSION_AT)) && isTime(rows.getFloat64(at + STAMP_AT)) &&
    flags <= (IS_EXPIRY | HAS_ROUTE | IS_POSITION) &&
    ((flags & HAS_ROUTE) !== 0 || rows.getUint32(at + ROUTE_AT) === 0)
}

export function isTime (time: number): boolean {
  return Number.isSafeInteger(time) && time >= 0 && !Object.is(time, -0)
}

/*
 * Pages: compacted tombstones that are only on disk, as blocks of a shard's snapshot. Memory holds
 * a Bloom filter and the first hash of each page, about 1.6 bytes per tombstone.
 *
 * Pages are read synchronously, because the merge rules look up tombstones in the middle of writes
 * and merges. The filter answers all but one in 200 lookups of names that were never deleted.
 */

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
function pageOf ({ firstHashes }: PageDirectory, hash: bigint): number {
  let from = 0
  for (let to = firstHashes.length; from < to;) {
    const middle = (from + to) >>> 1
    if ((firstHashes[middle] as bigint) <= hash) from = middle + 1
    else to = middle
  }
  return from - 1
}

/** @throws StoreError */
function readPage (pages: TombstonePages, page: number): TombstoneTable {
  const { source, firstBlock, checksums } = pages
  if (source === undefined) throw new TypeError('these tombstone pages belong to no shard')
  return source.reader.read(source.shard, firstBlock + page, checksums[firstBlock + page] as number)
}

/** @throws StoreError */
function findInPages (pages: TombstonePages, hash: bigint): CompactedTombstone | undefined {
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

export interface TombstoneArchive {
  /** Sorted by descending size. A name may be in several tables, and in the pages too. */
  readonly tables: readonly TombstoneTable[]
  readonly pages?: TombstonePages
}

/** The memory per page, for its items in the directory and in the list of checksums. */
const LISTED_PAGE_BYTES = 24

export const EMPTY_ARCHIVE: TombstoneArchive = { tables: [] }

export function archiveOf (table: TombstoneTable): TombstoneArchive {
  return table.size === 0 ? EMPTY_ARCHIVE : { tables: [table] }
}

export function isEmpty ({ tables, pages }: TombstoneArchive): boolean {
  return tables.length === 0 && pages === undefined
}

export function rowsInMemory ({ tables }: TombstoneArchive): number {
  return tables.reduce((sum, { size }) => sum + size, 0)
}

/** An upper bound on the number of names in the archive. */
export function mostRows (archive: TombstoneArchive): number {
  return rowsInMemory(archive) + (archive.pages?.size ?? 0)
}

export function memoryOf (archive: TombstoneArchive): number {
  const { filter = [], firstHashes = [] } = archive.pages ?? {}
  return rowsInMemory(archive) * ROW_BYTES + filter.length + firstHashes.length * LISTED_PAGE_BYTES
}

/** @throws StoreError if both have pages, and those of `b` cannot be read */
export function joinArchives (a: TombstoneArchive, b: TombstoneArchive): TombstoneArchive {
  if (isEmpty(a) || isEmpty(b)) return isEmpty(a) ? b : a
  const other = a.pages === undefined ? b : withPagesLoaded(b)
  const pages = a.pages ?? other.pages
  return { tables: other.tables.reduce(withTable, a.tables), ...pages && { pages } }
}

function withTable (
  tables: readonly TombstoneTable[],
  added: TombstoneTable
): readonly TombstoneTable[] {
  if (added.size === 0) return tables
  const last = tables.at(-1)
  return last === undefined || last.size >= added.size * 2
    ? [...tables, added]
    : withTable(tables.slice(0, -1), mergeTables(last, added))
}

/**
 * If the store cannot be read, this searches only the tables in memory, because a merge cannot stop
 * halfway. The other replicas then hide what this one missed. Writes call `assertReadable` first.
 */
export function findTombstone (
  archive: TombstoneArchive,
  hash: bigint
): CompactedTombstone | undefined {
  try {
    return readTombstone(archive, hash)
  } catch (error) {
    if (!(error instanceof StoreError)) throw error
    return readTombstone({ tables: archive.tables }, hash)
  }
}

/** @throws StoreError if the page of this hash is needed and cannot be read */
export function readTombstone (
  { tables, pages }: TombstoneArchive,
  hash: bigint
): CompactedTombstone | undefined {
  let found = pages && findInPages(pages, hash)
  for (const table of tables) {
    const row = findRow(table, hash)
    if (row !== undefined) found = found === undefined ? row : combineTombstones(found, row)
  }
  return found
}

/** @throws StoreError if the page of this hash is needed and cannot be read */
export function assertReadable ({ pages }: TombstoneArchive, hash: bigint): void {
  if (pages !== undefined) findInPages(pages, hash)
}

/**
 * Returns up to `most` rows with hashes above `after`, in order. It returns fewer only at the end.
 * @throws StoreError
 */
export function rowsAfter (
  { tables, pages }: TombstoneArchive,
  after: bigint,
  most = Infinity
): TombstoneTable {
  const cut = (table: TombstoneTable): TombstoneTable => {
    const from = rowsUpTo(table, after)
    return sliceOf(table, from, from + most)
  }
  let parts: readonly TombstoneTable[] = []
  if (pages !== undefined) {
    let page = Math.max(pages.from, pageOf(pages, after))
    for (let size = 0; size < most && page < pages.firstHashes.length; page++) {
      const part = cut(readPage(pages, page))
      parts = withTable(parts, part)
      size += part.size
    }
  }
  return sliceOf([...tables.map(cut), ...parts].reduceRight(mergeTables, EMPTY_TABLE), 0, most)
}

/** Loads up to `most` pages into memory. @throws StoreError */
export function withPagesLoaded (archive: TombstoneArchive, most = Infinity): TombstoneArchive {
  const { pages } = archive
  if (pages === undefined) return archive
  const to = Math.min(pages.firstHashes.length, pages.from + most)
  let { tables } = archive
  for (let page = pages.from; page < to; page++) tables = withTable(tables, readPage(pages, page))
  return to < pages.firstHashes.length ? { tables, pages: { ...pages, from: to } } : { tables }
}

/** Loads all pages for work that cannot be postponed. If that fails, they are reported as lost. */
export function withPagesLoadedOrLost (archive: TombstoneArchive): TombstoneArchive {
  try {
    return withPagesLoaded(archive)
  } catch (error) {
    if (!(error instanceof StoreError)) throw error
    const source = archive.pages?.source
    source?.reader.onLost(source.shard)
    return { tables: archive.tables }
  }
}

/** @throws StoreError */
export function filterArchive (
  archive: TombstoneArchive,
  keeps: (table: TombstoneTable, row: number) => boolean
): TombstoneArchive {
  // Combine the rows of each name first: a deleted name that later expired still counts as deleted.
  const all = withPagesLoaded(archive).tables.reduceRight(mergeTables, EMPTY_TABLE)
  return archiveOf(filterTable(all, row => keeps(all, row)))
}

const oldestOfTables = new WeakMap<TombstoneTable, PurgeTimes>()

export function hasRowsPurgedBefore (
  { tables, pages }: TombstoneArchive,
  { deleteS, expiryS }: PurgeTimes
): boolean {
  const isOld = (oldest: PurgeTimes): boolean =>
    oldest.deleteS < deleteS || oldest.expiryS < expiryS
  return (pages !== undefined && isOld(pages.oldest)) ||
    tables.some(table => isOld(oldestOfTables.getOrInsertComputed(table, oldestIn)))
}

/** @throws StoreError */
export function withoutRowsPurgedBefore (
  archive: TombstoneArchive,
  times: PurgeTimes
): TombstoneArchive {
  const highest = new Map<number, CompactedTombstone>()
  const left = filterArchive(archive, (table, row) => {
    if (!isPurgedBefore(table, row, times)) return true
    if (!isPositionAt(table, row)) return false
    const { version, stamp, route } = rowAt(table, row)
    if (version > (highest.get(stamp)?.version ?? -1)) {
      const offset = { hash: BigInt(stamp), version, stamp: 0, sinceS: LAST_SECOND }
      highest.set(stamp, { ...offset, ...route !== undefined && { route } })
    }
    return false
  })
  return joinArchives(left, archiveOf(tableOf(highest.values())))
}
