/**
 * The archive of a shard has a compacted tombstone for each name whose tombstone was purged. It is
 * a value: each change makes a new one, which shares most of its memory with the old one.
 *
 * New rows gather in tables in memory. Each table is at least twice as large as the next, so adding
 * a row copies O(log n) rows. A compaction of the shard moves all of them to pages on disk.
 */
import { StoreError } from '../errors.js'
import { findInPages, pageOf, readPage, type TombstonePages } from './pages.js'
import { combineTombstones, EMPTY_TABLE, filterTable, findRow, isPositionAt, isPurgedBefore, LAST_SECOND,
  mergeTables, oldestIn, ROW_BYTES, rowAt, rowsUpTo, sliceOf, tableOf, type CompactedTombstone,
  type PurgeTimes, type TombstoneTable } from './table.js'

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
