/**
 * Chooses the driver of SQLite: better-sqlite3 where it loads, else node:sqlite (SPEC U1).
 *
 * No option of a store chooses, so that one file never meets both drivers in one process: two
 * copies of SQLite in one process do not see each other's locks.
 */
import { loadBetterSqlite } from './better-sqlite.js'
import type { SqliteDriver } from './connection.js'
import { loadNodeSqlite } from './node-sqlite.js'

let chosen: SqliteDriver | undefined

export function sqliteDriver (): SqliteDriver {
  return chosen ??= chooseDriver()
}

/** The name of the SQLite driver that this process uses. */
export function sqliteDriverName (): SqliteDriver['name'] {
  return sqliteDriver().name
}

function chooseDriver (): SqliteDriver {
  try {
    return loadBetterSqlite()
  } catch {
    return loadNodeSqlite()
  }
}
