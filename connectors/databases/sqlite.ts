/** Cursors in the program's SQLite database. It imports no driver: the program has opened one. */
import { assertCalls } from '../../engine/checks/has-calls.js'
import { AFTER_WORK, BEFORE_WORK, CURSOR_TABLE, cursorsIn,
  type CursorDatabase } from './database.js'

/** A SQLite connection, such as a Database of better-sqlite3. */
export interface SqliteConnection {
  exec(sql: string): unknown
  prepare(sql: string): { all(...values: unknown[]): unknown[] }
}

const CLAIM = `INSERT INTO millpond_cursors (name, owner, shard)
  SELECT ?, ?, value FROM json_each(?) WHERE true
  ON CONFLICT (name, shard) DO UPDATE SET owner = excluded.owner RETURNING cursor`
const OWNED = `SELECT shard, cursor FROM millpond_cursors
  WHERE name = ? AND owner = ? AND shard IN (SELECT value FROM json_each(?))`
/** For one shard: joined with a list, SQLite would go through the list for each of its rows. */
const STORE = `UPDATE millpond_cursors SET cursor = ?
  WHERE name = ? AND owner = ? AND shard = ? RETURNING shard`

/**
 * Adapts SQLite for a DatabaseSink. Give each sink its own connection. With two sinks in one
 * process, `write` must be synchronous, or the second would block the event loop while the first
 * holds the lock.
 * @throws TypeError
 */
export function sqliteDatabase<C extends SqliteConnection> (db: C): CursorDatabase<C> {
  assertCalls('the SQLite database', db, ['exec', 'prepare'])
  return {
    async claim ({ name, owner }, shards) {
      db.exec(CURSOR_TABLE)
      const rows = db.prepare(CLAIM).all(name, owner, JSON.stringify(shards))
      return (rows as Array<{ cursor: string | null }>).flatMap(({ cursor }) => cursor ?? [])
    },
    async store ({ name, owner }, cursors, work) {
      db.exec('BEGIN IMMEDIATE')
      try {
        const rows = db.prepare(OWNED).all(name, owner, JSON.stringify([...cursors.keys()]))
        const stored = cursorsIn(rows)
        db.exec(BEFORE_WORK)
        await work(db, new Set(stored.keys()), stored)
        db.exec(AFTER_WORK)
        const store = db.prepare(STORE)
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
