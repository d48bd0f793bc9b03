/**
 * A file with a page that SQLite calls malformed is made anew, of the rows that can still be read
 * (SPEC S12). Else one page would cost every shard. The rows that are gone are then found as all
 * damage is (read-shards.ts), and fetched from other nodes.
 *
 *   check the pages --> copy rows to `-anew` --> link the old file to `-damaged-N` --> rename
 *
 *   invariants   the path has the old file or the whole new one; the old one is never overwritten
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

/** Each with the whole number that its rows are ordered by. */
const TABLES = {
  snapshots: 'shard',
  blocks: 'id',
  commits: 'id',
  cursors: 'shard',
  quarantine: 'id'
}
/**
 * A start believes that these have all their rows. A page that counts too few hides some from
 * every query, and their blocks would pass for dead. A block that is hidden is missed when read.
 */
const START_TABLES = ['meta', 'snapshots', 'commits']
/** The write-ahead log grows by so many rows between two checkpoints. */
const ROWS_PER_COMMIT = 256

type TableRow = unknown[]

/** A setting of a file that was made anew, until it is read: in how many places rows were lost. */
export const REBUILT = 'rebuilt'
const ORPHANS_KEPT = ', orphans kept'
/** Behind damage so many keys are tried one by one. Then the steps grow by this share. */
const KEYS_ONE_BY_ONE = 256

/**
 * Of a large file only the pages of START_TABLES are checked: a whole check reads all of it.
 * @throws StoreError; no row of the file has changed then
 */
export function openSoundFile (options: SqliteStoreOptions): SqliteFile {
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

/** For a file that is in use. @throws where it cannot be made anew: it stays open then */
export function rebuilt (file: SqliteFile, options: SqliteStoreOptions): SqliteFile {
  rebuild(file, options)
  file.db.close()
  const anew = openSqliteFile(options)
  inheritQuarantine(file.sql, anew.sql)
  return anew
}

/**
 * Sets aside the blocks whose snapshots a rebuild has lost, at the first reading after it.
 * @returns in how many places it has lost rows; 0 where there was none
 */
export function finishRebuild ({ db, sql }: SqliteFile, aside: Quarantining): number {
  const told = sql.getMeta.get(REBUILT)?.value
  if (told === undefined) return 0
  if (!told.endsWith(ORPHANS_KEPT)) {
    aside(() => {
      markDamaged(sql, ANY_SHARD)
      db.exec(SQL.keepOrphans)
      sql.setMeta.run(REBUILT, told + ORPHANS_KEPT, settingChecksum(REBUILT, told + ORPHANS_KEPT))
    })
  }
  return Number.parseInt(told) || 1
}

export function isCheckedAtOpen ({ db }: SqliteFile, { maxCheckedStoreBytes }: Limits): boolean {
  return bytesOfPages(db) <= maxCheckedStoreBytes
}

/** Whether the losses of a rebuild have yet to be found. */
export function wasRebuilt ({ sql }: SqliteFile): boolean {
  return sql.getMeta.get(REBUILT) !== undefined
}

/** Once every shard was read: a start that ends earlier leaves the same to the next one. */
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

/** A checkpoint that met a full disk may leave a part of a page, and the log has all of it then. */
function endsWithinPage ({ db, path }: SqliteFile): boolean {
  const pageBytes = Number(db.pragma('page_size', { simple: true }))
  return bytesOfLog(path) === 0 && statSync(path).size % pageBytes !== 0
}

/** After a kill the last pages may be in the log alone. @returns false where they cannot be */
function fillsUp ({ db, path }: SqliteFile): boolean {
  if (statSync(path).size >= bytesOfPages(db)) return true
  try {
    return unlessCorrupt(() => db.pragma('wal_checkpoint(PASSIVE)')) !== undefined
  } catch {
    return true // a node starts on a full disk too
  }
}

/**
 * Rows that are out of order are mended in place (row-order.ts).
 * @param table default: all of the file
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
    const anew = openSqliteFile({ ...options, path })
    try {
      let damaged = 0
      // Without its settings nobody knows whose the file is: an error here ends the start.
      for (const { name, value, checksum } of old.sql.allMeta.all()) {
        anew.sql.setMeta.run(name, value, checksum)
      }
      for (const [table, key] of Object.entries(TABLES)) damaged += copy(old, anew, table, key)
      const told = String(Math.max(1, damaged))
      anew.sql.setMeta.run(REBUILT, told, settingChecksum(REBUILT, told))
      anew.db.pragma('wal_checkpoint(TRUNCATE)')
    } finally {
      anew.db.close()
    }
    replace(old, path)
  } finally {
    remove()
  }
}

/** @returns in how many places rows could not be read */
function copy (from: SqliteFile, to: SqliteFile, table: string, key: string): number {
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
 * The least number above `from` of which it holds. More damage may follow after a few rows, so the
 * steps grow slowly, and only the last one is halved.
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

function replace ({ db, path }: SqliteFile, by: string): void {
  const old = openSync(path, 'r+') // to close it gives the lock up, so that comes last
  try {
    // Its log must not pass for that of the new file. SQLite moves none into a file that is cut.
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
  // After a power cut the old file must not be back beside the log of the new one.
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
