// One connection to PostgreSQL or to SQLite behind the same calls, so that the other files are the
// same for both. A program of your own needs only one half of it.
import { postgresDatabase, sqliteDatabase, type CursorDatabase } from '../../connectors/index.js'

export interface Connection {
  /** For a DatabaseSink. Within its `write`, each query is part of the transaction. */
  readonly cursors: CursorDatabase<unknown>
  /** @param values of $1, $2 and so on, which stand in that order */
  query(sql: string, values?: unknown[]): Promise<Array<Record<string, unknown>>>
  close(): Promise<unknown>
}

/** @param address a URL of PostgreSQL, or else a file. @param name is what PostgreSQL shows */
export async function openDatabase (address: string, name: string): Promise<Connection> {
  if (/^postgres(?:ql)?:\/\//.test(address)) {
    const { Client } = await import('pg')
    const db = new Client({ connectionString: address, application_name: name })
    await db.connect()
    return {
      cursors: postgresDatabase(db),
      query: async (sql, values) => (await db.query<Record<string, unknown>>(sql, values)).rows,
      close: () => db.end()
    }
  }
  const { default: Database } = await import('better-sqlite3')
  const db = new Database(address, { timeout: 60_000 }) // members take turns to write
  db.pragma('journal_mode = WAL')
  return {
    cursors: sqliteDatabase(db),
    async query (sql, values = []) {
      const statement = db.prepare<unknown[], Record<string, unknown>>(sql.replace(/\$\d+/g, '?'))
      if (statement.reader) return statement.all(...values)
      statement.run(...values)
      return []
    },
    close: async () => db.close()
  }
}
