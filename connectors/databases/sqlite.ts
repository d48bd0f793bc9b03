/** SQLite. */
import { assertMethods } from '../../engine/checks/has-calls.js'
import { AFTER_WORK, BEFORE_WORK, CURSOR_TABLE, cursorsIn,
  type CursorDatabase } from './database.js'

/** A SQLite connection, such as a Database of better-sqlite3. */
export interface SqliteConnection {
  exec(sql: string): unknown
  prepare(sql: string): { all(...values: unknown[]): unknown[] }
}

const SQLITE_CLAIM = `INSERT INTO millpond_cursors (name, owner, shard)
  SELECT ?, ?, value FROM json_each(?) WHERE true
  ON CONFLICT (name, shard) DO UPDATE SET owner = excluded.owner RETURNING cursor`
const SQLITE_OWNED = `SELECT shard, cursor FROM millpond_cursors
  WHERE name = ? AND owner = ? AND shard IN (SELECT value FROM json_each(?))`
/** Updates one shard. In a join with a list, SQLite would scan the list for each row. */
const SQLITE_STORE = `UPDATE millpond_cursors SET cursor = ?
  WHERE name = ? AND owner = ? AND shard = ? RETURNING shard`

/**
 * Adapts SQLite for a DatabaseSink. Give each sink its own connection. With two sinks in one
 * process, `write` must be synchronous, or the second would block the event loop while the first
 * holds the lock.
 * @throws TypeError
 */
export function sqliteDatabase<C extends SqliteConnection> (db: C): CursorDatabase<C> {
  assertMethods('the SQLite database', db, ['exec', 'prepare'])
  return {
    async claim ({ name, owner }, shards) {
      db.exec(CURSOR_TABLE)
      const rows = db.prepare(SQLITE_CLAIM).all(name, owner, JSON.stringify(shards))
      return (rows as Array<{ cursor: string | null }>).flatMap(({ cursor }) => cursor ?? [])
    },
    async store ({ name, owner }, cursors, work) {
      db.exec('BEGIN IMMEDIATE')
      try {
        const rows = db.prepare(SQLITE_OWNED).all(name, owner, JSON.stringify([...cursors.keys()]))
        const stored = cursorsIn(rows)
        db.exec(BEFORE_WORK)
        await work(db, new Set(stored.keys()), stored)
        db.exec(AFTER_WORK)
        const store = db.prepare(SQLITE_STORE)
        for (const [shard, cursor] of cursors) store.all(cursor, name, owner, shard)
        db.exec('COMMIT')
      } catch (error) {
        rollBack(db)
        throw error
      }
    }
  }
}

function rollBack (db: SqliteConnection): void {
  try {
    db.exec('ROLLBACK')
  } catch {
    // some errors have ended the transaction already
  }
}
