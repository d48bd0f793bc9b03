/**
 * If SQLite finds a malformed page, the file is rebuilt from the rows that can still be read (SPEC
 * S12). Otherwise one page would cost every shard. The lost rows are then detected by readShards
 * like any other damage, and fetched from other nodes.
 *
 *   check the pages --> copy rows to `-anew` --> link the old file to `-damaged-N` --> rename
 *
 * Invariant: the path has either the old file or the complete new one. The old file is never
 * overwritten.
 */
import { closeSync, existsSync, ftruncateSync, linkSync, openSync, readdirSync, renameSync, rmSync,
  statSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { errorCodeOf } from '../../../engine/base/thrown.js'
import { ANY_SHARD } from '../../store.js'
import { syncFolder } from '../files/sync.js'
import { openingError } from '../sqlite-errors.js'
import { bytesOfLog, bytesOfPages, openSqliteFile, type SqliteFile } from '../sqlite-file.js'
import type { SqliteStoreOptions } from '../sqlite-options.js'
import { SQL } from '../sqlite-statements.js'
import { settingChecksum } from '../stored-blobs.js'
import { inheritQuarantine, markDamaged, type Quarantining } from './quarantine.js'
import type { Limits } from '../../../engine/limits.js'

/** The tables to copy, each with the integer column that orders its rows. */
const TABLES = {
  snapshots: 'shard',
  blocks: 'id',
  commits: 'id',
  cursors: 'shard',
  quarantine: 'id'
}
/**
 * A start trusts these tables to be complete. A page with too low a row count hides rows from every
 * query, and their blocks would be taken for dead. A hidden block is noticed when it is read.
 */
const START_TABLES = ['meta', 'snapshots', 'commits']
/** The write-ahead log grows by this many rows between two checkpoints. */
const ROWS_PER_COMMIT = 256

type TableRow = unknown[]

/**
 * The setting that marks a rebuilt file until it is read. It counts the places where rows were
 * lost.
 */
export const REBUILT = 'rebuilt'
const ORPHANS_KEPT = ', orphans kept'
/** After damage, this many keys are tried one by one. Then the stride grows with the distance. */
const KEYS_ONE_BY_ONE = 256

/**
 * Opens a file, and rebuilds it if it is malformed. In a large file only the pages of START_TABLES
 * are checked, because a full check reads the whole file.
 * @throws StoreError. No row of the file has changed then
 */
export function openCheckedFile (options: SqliteStoreOptions): SqliteFile {
  const wasKilled = existsSync(`${options.path}-wal`)
  const { file, isCutShort } = openEvenIfCutShort(options)
  try {
    const tables = isCheckedAtOpen(file, options.limits) ? [undefined] : START_TABLES
    const looksWhole = !isCutShort && !endsWithinPage(file) &&
      tables.every(table => isSound(file, table))
    if (looksWhole && (!wasKilled || fillsUp(file))) return file
    rebuild(file, options)
  } catch (cause) {
    file.db.close()
    throw openingError('repair the store', file.path, cause)
  }
  file.db.close()
  return openSqliteFile(options)
}

/** Rebuilds a file that is in use. @throws if that fails. The old file then stays open */
export function rebuilt (file: SqliteFile, options: SqliteStoreOptions): SqliteFile {
  rebuild(file, options)
  file.db.close()
  const fresh = openSqliteFile(options)
  inheritQuarantine(file.sql, fresh.sql)
  return fresh
}

/**
 * On the first read after a rebuild, quarantines the blocks whose snapshots were lost.
 * @returns in how many places the rebuild lost rows; 0 if there was no rebuild
 */
export function finishRebuild ({ db, sql }: SqliteFile, inQuarantine: Quarantining): number {
  const lostPlaces = sql.getMeta.get(REBUILT)?.value
  if (lostPlaces === undefined) return 0
  if (!lostPlaces.endsWith(ORPHANS_KEPT)) {
    inQuarantine(() => {
      markDamaged(sql, ANY_SHARD)
      db.exec(SQL.keepOrphans)
      sql.setMeta.run(REBUILT, lostPlaces + ORPHANS_KEPT, settingChecksum(REBUILT, lostPlaces + ORPHANS_KEPT))
    })
  }
  return Number.parseInt(lostPlaces) || 1
}

export function isCheckedAtOpen ({ db }: SqliteFile, { maxCheckedStoreBytes }: Limits): boolean {
  return bytesOfPages(db) <= maxCheckedStoreBytes
}

/** Whether the losses of a rebuild have yet to be found. */
export function wasRebuilt ({ sql }: SqliteFile): boolean {
  return sql.getMeta.get(REBUILT) !== undefined
}

/**
 * Call this only once every shard was read, so that an aborted start leaves the work to the next.
 */
export function forgetRebuild ({ db }: SqliteFile): void {
  db.prepare(SQL.dropMeta).run(REBUILT)
}

function openEvenIfCutShort (options: SqliteStoreOptions) {
  try {
    return { file: openSqliteFile(options), isCutShort: false }
  } catch (error) {
    if (errorCodeOf((error as Error).cause) !== 'SQLITE_CORRUPT') throw error
    return { file: openSqliteFile(options, true), isCutShort: true }
  }
}

/** A checkpoint on a full disk may leave a partial page, but the log then has the whole page. */
function endsWithinPage ({ db, path }: SqliteFile): boolean {
  const pageBytes = Number(db.pragma('page_size', { simple: true }))
  return bytesOfLog(path) === 0 && statSync(path).size % pageBytes !== 0
}

/**
 * After a kill, the last pages may be only in the log. @returns false if they are missing there too
 */
function fillsUp ({ db, path }: SqliteFile): boolean {
  if (statSync(path).size >= bytesOfPages(db)) return true
  try {
    return unlessCorrupt(() => db.pragma('wal_checkpoint(PASSIVE)')) !== undefined
  } catch {
    return true // a node must start on a full disk too
  }
}

/**
 * Rows that are merely out of order pass the check, because repairOrder fixes them in place.
 * @param table default: the whole file
 */
export function isSound ({ db }: SqliteFile, table?: string): boolean {
  const check = `PRAGMA quick_check${table === undefined ? '' : `(${table})`}`
  const findings = unlessCorrupt(() => db.prepare<[], string>(check).pluck().all())
  const isHarmless = (line: string): boolean =>
    /^ok$|^\*\*\* in database|out of order$|KEY order for cursors$/.test(line)
  return findings?.every(finding => finding.split('\n').every(isHarmless)) === true
}

function rebuild (old: SqliteFile, options: SqliteStoreOptions): void {
  const path = `${old.path}-anew`
  const remove = (): void => {
    for (const end of ['', '-wal', '-roster']) rmSync(`${path}${end}`, { force: true })
  }
  remove()
  try {
    const fresh = openSqliteFile({ ...options, path })
    try {
      let damaged = 0
      // Without its settings the file cannot be identified, so an error here fails the start.
      for (const { name, value, checksum } of old.sql.allMeta.all()) {
        fresh.sql.setMeta.run(name, value, checksum)
      }
      for (const [table, key] of Object.entries(TABLES)) damaged += copyTable(old, fresh, table, key)
      const lostPlaces = String(Math.max(1, damaged))
      fresh.sql.setMeta.run(REBUILT, lostPlaces, settingChecksum(REBUILT, lostPlaces))
      fresh.db.pragma('wal_checkpoint(TRUNCATE)')
    } finally {
      fresh.db.close()
    }
    replaceFile(old, path)
  } finally {
    remove()
  }
}

/** @returns in how many places rows could not be read */
function copyTable (from: SqliteFile, to: SqliteFile, table: string, key: string): number {
  const rowsFrom = from.db.prepare<[number], TableRow>(`SELECT * FROM ${table} WHERE ${key} >= ?`)
    .raw()
  const marks = from.db.prepare(`PRAGMA table_info(${table})`).all().map(() => '?').join()
  const insert = to.db.prepare(`INSERT INTO ${table} VALUES (${marks})`)
  let [damaged, rows] = [0, 0]
  const keep = (row: TableRow): void => {
    try {
      insert.run(...row)
    } catch (error) {
      if (!/^SQLITE_(?:CONSTRAINT|MISMATCH)/.test(errorCodeOf(error))) throw error
      damaged++
    }
    if (++rows % ROWS_PER_COMMIT === 0) to.db.exec('COMMIT; BEGIN')
  }
  to.db.exec('BEGIN')
  for (let start: number | undefined = 0; start !== undefined;) {
    let last: number = start
    const isWhole = unlessCorrupt(() => {
      for (const row of rowsFrom.iterate(last)) {
        keep(row)
        if (Number.isSafeInteger(row[0]) && Number(row[0]) >= 0) last = Number(row[0])
      }
      return true
    })
    if (isWhole === true) break
    damaged++
    start = firstTrue(
      Math.max(start, last),
      at => unlessCorrupt(() => [rowsFrom.get(at)]) !== undefined
    )
  }
  to.db.exec('COMMIT')
  return damaged
}

/**
 * Finds the least number above `from` for which `holds` is true. More damage may follow after a few
 * rows, so the stride grows slowly, and only the last stride is bisected.
 */
function firstTrue (from: number, holds: (at: number) => boolean): number | undefined {
  let [low, high] = [from, from + 1]
  while (!holds(high)) {
    if (high > 2 ** 50) return undefined
    low = high
    high += Math.ceil((high - from) / KEYS_ONE_BY_ONE)
  }
  while (high - low > 1) {
    const middle = Math.floor((low + high) / 2)
    if (holds(middle)) high = middle
    else low = middle
  }
  return high
}

function replaceFile ({ db, path }: SqliteFile, by: string): void {
  const old = openSync(path, 'r+') // closing it releases the lock, so that comes last
  try {
    // Empty the old log, or it would be applied to the new file. SQLite does not checkpoint into a
    // truncated file.
    const checkpoint = (): unknown => db.pragma('wal_checkpoint(TRUNCATE)')
    if (unlessCorrupt(checkpoint) === undefined) {
      ftruncateSync(old, Math.max(statSync(path).size, bytesOfPages(db)))
      checkpoint()
    }
    let number = 1
    while (existsSync(`${path}-damaged-${number}`)) number++
    linkSync(path, `${path}-damaged-${number}`)
    renameSync(by, path)
  } finally {
    closeSync(old)
  }
  // After a power cut, the old file must not reappear beside the log of the new one.
  syncFolder(dirname(path))
}

/** Removes the malformed files that `replace` has kept. */
export function removeReplacedFiles (path: string): void {
  const folder = dirname(path)
  for (const name of readdirSync(folder)) {
    if (/^(.*)-damaged-\d+$/.exec(name)?.[1] === basename(path)) rmSync(join(folder, name))
  }
}

export function isCorruption (error: unknown): boolean {
  return /^SQLITE_(?:CORRUPT|IOERR_SHORT_READ)/.test(errorCodeOf(error))
}

export function unlessCorrupt<T> (read: () => T): T | undefined {
  try {
    return read()
  } catch (error) {
    if (isCorruption(error)) return undefined
    throw error
  }
}
