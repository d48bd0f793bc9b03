// A pool of PostgreSQL or a file of SQLite behind the same calls, so that the other files are the
// same for both. A program of your own needs only one half of it.
import { postgresDatabase, sqliteDatabase, type CursorDatabase } from '../../connectors/index.js'

export interface Connection {
  /** For a DatabaseSink. */
  readonly cursors: CursorDatabase<unknown>
  /**
   * @param values of $1, $2 and so on, which stand in that order
   * @param tx the transaction that the sink has given to its `write`
   */
  query(sql: string, values?: unknown[], tx?: unknown): Promise<Array<Record<string, unknown>>>
  close(): Promise<unknown>
}

/** @param address a URL of PostgreSQL, or else a file. @param name is what PostgreSQL shows */
export async function openDatabase (address: string, name: string): Promise<Connection> {
  if (/^postgres(?:ql)?:\/\//.test(address)) {
    const { Pool } = await import('pg')
    const db = new Pool({ connectionString: address, application_name: name })
    return {
      cursors: postgresDatabase(db),
      query: async (sql, values, tx = db) =>
        (await (tx as Pick<typeof db, 'query'>).query<Record<string, unknown>>(sql, values)).rows,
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
