// Copies prices into SQLite, effectively once: the cursors are in the transaction of the effects.
// Kill it at any time and start it again. Arguments: the URL of NATS, the file of the database.
import Database from 'better-sqlite3'
import { connect, type Batch } from '../index.js'

const [servers = '127.0.0.1:4222', file = 'prices.db'] = process.argv.slice(2)
const db = new Database(file)
db.pragma('journal_mode = WAL')
db.exec(`
  CREATE TABLE IF NOT EXISTS prices (key TEXT PRIMARY KEY, shard INT, price REAL, is_stale INT);
  CREATE INDEX IF NOT EXISTS by_shard ON prices (shard);
  CREATE TABLE IF NOT EXISTS history (key TEXT, price REAL);
  CREATE TABLE IF NOT EXISTS cursors (shard INT PRIMARY KEY, cursor TEXT NOT NULL);
  CREATE TABLE IF NOT EXISTS turn (id INT PRIMARY KEY, n INT NOT NULL)`)
const run = (sql: string, ...values: unknown[]) => db.prepare(sql).run(...values)
const column = <T>(sql: string, ...values: unknown[]) =>
  db.prepare<unknown[], T>(sql).pluck().all(...values)

// Before the cursors are read: from here on, an earlier process that still runs stores nothing.
const [turn] = column(
  'INSERT INTO turn VALUES (1, 1) ON CONFLICT DO UPDATE SET n = n + 1 RETURNING n'
)
const from = column<string>('SELECT cursor FROM cursors')

const store = db.transaction((batch: Batch) => {
  if (column('SELECT n FROM turn')[0] !== turn) throw new Error('another process has taken over')
  // After a split or a merge the shards have other numbers.
  for (
    const key of column<string>('SELECT key FROM prices WHERE shard < ?', batch.numbering.least)
  ) {
    run('UPDATE prices SET shard = ? WHERE key = ?', batch.numbering.shardOf(key), key)
  }
  // A shard that is reset delivers no deletes: keys that do not come again are gone.
  for (const shard of batch.resets) run('UPDATE prices SET is_stale = 1 WHERE shard = ?', shard)
  for (const { key, shard, deleted, fields: { price = null } } of batch.changes) {
    if (deleted) run('DELETE FROM prices WHERE key = ?', key)
    else run('REPLACE INTO prices VALUES (?, ?, ?, 0)', key, shard, price)
    run('INSERT INTO history VALUES (?, ?)', key, price)
  }
  for (const shard of batch.caughtUp) run('DELETE FROM prices WHERE shard = ? AND is_stale', shard)
  for (const row of batch.shardCursors) run('REPLACE INTO cursors VALUES (?, ?)', ...row)
})

const client = await connect({ cluster: 'pricing', nats: { servers } })
const options = { group: 'into-sqlite', from, batchSize: 100, tellsCaughtUp: true }
for await (const batch of client.cache('offers').consume(options)) {
  store.immediate(batch)
  // Tells the nodes which tombstones they may purge. A later commit makes up for a failed one.
  await batch.commit().catch(console.error)
}
