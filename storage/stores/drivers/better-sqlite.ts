/** better-sqlite3 as the driver. The package is optional, so it is loaded only when asked for. */
import { createRequire } from 'node:module'
import type BetterSqlite from 'better-sqlite3'
import type { SqliteDriver } from './connection.js'

/** @throws if the package is missing, or has no binary for this platform */
export function loadBetterSqlite (): SqliteDriver {
  const Database = createRequire(import.meta.url)('better-sqlite3') as typeof BetterSqlite
  new Database(':memory:').close() // only the first connection loads the binary
  return {
    name: 'better-sqlite3',
    connect: (path, { lockWaitMs = 0, mustExist = false, isUnsafe = false } = {}) =>
      new Database(path, { timeout: lockWaitMs, fileMustExist: mustExist })
        .unsafeMode(isUnsafe)
  }
}
