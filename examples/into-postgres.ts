// Copies prices into PostgreSQL, effectively once: the cursors are in the transaction of the
// effects. Kill it at any time and start it again. Arguments: the URLs of NATS and of the database.
import pg from 'pg'
import { connect, type Batch } from '../index.js'

const [servers = '127.0.0.1:4222', connectionString] = process.argv.slice(2)
const db = new pg.Client({ connectionString })
await db.connect()
await db.query(`
  CREATE TABLE IF NOT EXISTS prices (key text PRIMARY KEY, shard int, price float8, is_stale bool);
  CREATE INDEX IF NOT EXISTS by_shard ON prices (shard);
  CREATE TABLE IF NOT EXISTS history (key text, price float8);
  CREATE TABLE IF NOT EXISTS cursors (shard int PRIMARY KEY, cursor text NOT NULL);
  CREATE TABLE IF NOT EXISTS turn (id int PRIMARY KEY, n int NOT NULL);
  SET idle_in_transaction_session_timeout = '10s'`) // or one that stands still holds up the next
const column = async <T>(text: string, ...values: unknown[]) =>
  (await db.query<[T]>({ text, values, rowMode: 'array' })).rows.map(([value]) => value)

// Before the cursors are read: from here on, an earlier process that still runs stores nothing.
const [turn] = await column(
  'INSERT INTO turn VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET n = turn.n + 1 RETURNING n'
)
const from = await column<string>('SELECT cursor FROM cursors')

async function store (
  { resets, changes, caughtUp, shardCursors, numbering }: Batch
): Promise<void> {
  await db.query('BEGIN')
  const [now] = await column('SELECT n FROM turn FOR SHARE')
  if (now !== turn) throw new Error('another process has taken over')
  // After a split or a merge the shards have other numbers.
  const moved = await column<string>('SELECT key FROM prices WHERE shard < $1', numbering.least)
  await db.query(
    'UPDATE prices SET shard = s FROM unnest($1::text[], $2::int[]) AS m (k, s) WHERE key = k',
    [moved, moved.map(numbering.shardOf)]
  )
  // A shard that is reset delivers no deletes: keys that do not come again are gone.
  await db.query('UPDATE prices SET is_stale = true WHERE shard = ANY($1)', [resets])
  for (const { key, shard, deleted, fields: { price = null } } of changes) {
    await db.query('DELETE FROM prices WHERE key = $1', [key])
    if (!deleted) await db.query('INSERT INTO prices VALUES ($1, $2, $3)', [key, shard, price])
    await db.query('INSERT INTO history VALUES ($1, $2)', [key, price])
  }
  await db.query('DELETE FROM prices WHERE shard = ANY($1) AND is_stale', [caughtUp])
  await db.query(
    `INSERT INTO cursors SELECT * FROM unnest($1::int[], $2::text[])
      ON CONFLICT (shard) DO UPDATE SET cursor = excluded.cursor`,
    [[...shardCursors.keys()], [...shardCursors.values()]]
  )
  await db.query('COMMIT')
}

const client = await connect({ cluster: 'pricing', nats: { servers } })
const options = { group: 'into-postgres', from, batchSize: 100, tellsCaughtUp: true }
for await (const batch of client.cache('offers').consume(options)) {
  await store(batch)
  // Tells the nodes which tombstones they may purge. A later commit makes up for a failed one.
  await batch.commit().catch(console.error)
}
