/**
 * A file with a page that SQLite calls malformed is made anew, of the rows that can still be read
 * (SPEC S12). Else one page would cost every shard. The rows that are gone are then found as all
 * damage is (read-shards.ts), and fetched from other nodes.
 *
 *   check the pages --> copy rows to `-anew` --> link the old file to `-damaged-N` --> rename
 *
 *   invariants   the path has the old file or the whole new one; the old one is never overwritten
 */
import { closeSync, existsSync, fsyncSync, linkSync, openSync, renameSync, rmSync } from 'node:fs'
import { dirname } from 'node:path'
import { errorCodeOf } from '../../../engine/base/thrown.js'
import { openingError } from '../sqlite-errors.js'
import { openSqliteFile, type SqliteFile } from '../sqlite-file.js'
import type { SqliteStoreOptions } from '../sqlite-options.js'

/** Each with the whole number that its rows are ordered by. */
const TABLES = {
  snapshots: 'shard',
  blocks: 'id',
  commits: 'id',
  cursors: 'shard',
  quarantine: 'id'
}
/** The write-ahead log grows by so many rows between two checkpoints. */
const ROWS_PER_COMMIT = 256

type TableRow = unknown[]

/** @throws StoreError; the file is then as it was */
export function openSoundFile (options: SqliteStoreOptions): SqliteFile {
  const file = openSqliteFile(options)
  let damaged: number
  try {
    if (isSound(file)) return file
    damaged = rebuild(file, options)
  } catch (cause) {
    file.db.close()
    throw openingError('mend the store', file.path, cause)
  }
  file.db.close()
  return { ...openSqliteFile(options), damaged }
}

/** Rows that are out of order, or of another type, are mended in place (row-order.ts). */
function isSound ({ db }: SqliteFile): boolean {
  const findings = unlessCorrupt(() => db.prepare<[], string>('PRAGMA quick_check').pluck().all())
  return findings?.every(finding =>
    finding.startsWith('*** in database')
      ? finding.split('\n').slice(1).every(line => line.endsWith('out of order'))
      : !finding.includes('malformed')
  ) === true
}

/** @returns in how many places rows could not be read; at least 1 */
function rebuild (old: SqliteFile, options: SqliteStoreOptions): number {
  const path = `${old.path}-anew`
  const remove = (): void => {
    for (const end of ['', '-wal', '-roster']) rmSync(`${path}${end}`, { force: true })
  }
  remove()
  try {
    const anew = openSqliteFile({ ...options, path })
    let damaged = 0
    try {
      // Without its settings nobody knows whose the file is: an error here ends the start.
      for (const { name, value, checksum } of old.sql.allMeta.all()) {
        anew.sql.setMeta.run(name, value, checksum)
      }
      for (const [table, key] of Object.entries(TABLES)) damaged += copy(old, anew, table, key)
      anew.db.pragma('wal_checkpoint(TRUNCATE)')
    } finally {
      anew.db.close()
    }
    replace(old, path)
    return Math.max(1, damaged)
  } finally {
    remove()
  }
}

/** @returns in how many places rows could not be read */
function copy (from: SqliteFile, to: SqliteFile, table: string, key: string): number {
  const above = from.db.prepare<[number], TableRow>(`SELECT * FROM ${table} WHERE ${key} > ?`).raw()
  const marks = above.columns().map(() => '?').join()
  const insert = to.db.prepare(`INSERT INTO ${table} VALUES (${marks})`)
  let [damaged, rows] = [0, 0]
  const keep = (row: TableRow): void => {
    try {
      insert.run(row)
    } catch (error) {
      if (!/^SQLITE_(?:CONSTRAINT|MISMATCH)/.test(errorCodeOf(error))) throw error
      damaged++
    }
    if (++rows % ROWS_PER_COMMIT === 0) to.db.exec('COMMIT; BEGIN')
  }
  to.db.exec('BEGIN')
  for (let after: number | undefined = -1; after !== undefined;) {
    let last: number = after
    const isWhole = unlessCorrupt(() => {
      for (const row of above.iterate(last)) {
        keep(row)
        // A number that has rotted into a large one must not hide the rows behind the damage.
        if (Number.isSafeInteger(row[0]) && Number(row[0]) >= 0) last = Number(row[0])
      }
      return true
    })
    if (isWhole === true) break
    damaged++
    after = firstTrue(
      Math.max(after, last),
      at => unlessCorrupt(() => [above.get(at)]) !== undefined
    )
  }
  to.db.exec('COMMIT')
  return damaged
}

/** The least number above `from` of which it holds, found by doubling and halving. */
function firstTrue (from: number, holds: (at: number) => boolean): number | undefined {
  let [low, high] = [from, from + 1]
  while (!holds(high)) {
    if (high > 2 ** 50) return undefined
    low = high
    high += high - from
  }
  while (high - low > 1) {
    const middle = Math.floor((low + high) / 2)
    if (holds(middle)) high = middle
    else low = middle
  }
  return high
}

function replace ({ db, path }: SqliteFile, by: string): void {
  db.pragma('wal_checkpoint(TRUNCATE)') // its log must not pass for that of the new file
  let number = 1
  while (existsSync(`${path}-damaged-${number}`)) number++
  linkSync(path, `${path}-damaged-${number}`)
  renameSync(by, path)
  // After a power cut the old file must not be back beside the log of the new one.
  const folder = openSync(dirname(path), 'r')
  try {
    fsyncSync(folder)
  } finally {
    closeSync(folder)
  }
}

function unlessCorrupt<T> (read: () => T): T | undefined {
  try {
    return read()
  } catch (error) {
    if (errorCodeOf(error).startsWith('SQLITE_CORRUPT')) return undefined
    throw error
  }
}
