import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import Database from 'better-sqlite3'
import { sqliteDatabase } from '../../../connectors/index.js'
import { databaseContract } from './database-contract.js'

databaseContract<Database.Database>('SQLite', async t => {
  const folder = mkdtempSync(join(tmpdir(), 'millpond-sqlite-sink-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  return async () => {
    const db = new Database(join(folder, 'effects.db'))
    t.teardown(() => void db.close())
    db.exec('CREATE TABLE IF NOT EXISTS effects (n integer)')
    return {
      database: sqliteDatabase(db),
      insert: (tx, n) => tx.prepare('INSERT INTO effects VALUES (?)').run(n),
      effects: async () => db.prepare<[], number>('SELECT n FROM effects ORDER BY n').pluck().all()
    }
  }
})
