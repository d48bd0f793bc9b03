/**
 * Chooses the driver of SQLite: better-sqlite3 where it loads, else node:sqlite (SPEC U1, ADR 71).
 *
 * No option of a store chooses, so that one file never meets both drivers in one process: two
 * copies of SQLite in one process do not see each other's locks.
 */
import process from 'node:process'
import { errorCodeOf, messageOf } from '../../../engine/base/thrown.js'
import { StoreError } from '../../../engine/errors.js'
import { loadBetterSqlite } from './better-sqlite.js'
import type { SqliteDriver } from './connection.js'
import { loadNodeSqlite } from './node-sqlite.js'

let chosen: SqliteDriver | undefined

/** @throws StoreError where there is neither */
export function sqliteDriver (): SqliteDriver {
  return chosen ??= chooseDriver()
}

/**
 * The driver that the stores of this process use.
 * @throws StoreError where better-sqlite3 does not load and Node is older than 22.13
 */
export function sqliteDriverName (): SqliteDriver['name'] {
  return sqliteDriver().name
}

function chooseDriver (): SqliteDriver {
  try {
    return loadBetterSqlite()
  } catch (cause) {
    const builtIn = loadNodeSqlite()
    if (builtIn !== undefined) return builtIn
    const why = errorCodeOf(cause) === 'MODULE_NOT_FOUND'
      ? 'is not installed'
      : `does not load (${messageOf(cause).split('\n')[0]})`
    throw new StoreError(
      `a data directory needs SQLite: better-sqlite3 ${why}, and Node ${process.versions.node} ` +
        'has no node:sqlite. Use Node 22.13 or newer, or install again with install scripts ' +
        'allowed and with python3, make and a C++ compiler',
      cause,
      { changed: 'no', retryable: false }
    )
  }
}
