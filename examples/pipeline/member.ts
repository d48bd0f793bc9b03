// A member of a consumer group. It joins its share of the articles with their offers, and writes
// them into a table, effectively once. It waits out a restart of NATS or PostgreSQL. Arguments: the
// URL of NATS, and the URL of PostgreSQL or a file of SQLite.
import { pipeline } from 'node:stream/promises'
import { AsyncMap, DatabaseSink, Source, type SourceRecord } from '../../connectors/index.js'
import { connect } from '../../index.js'
import { openDatabase } from './database.js'

/** To add to `writes` is not idempotent: a transaction that was repeated would show there. */
const UPSERT = `INSERT INTO pipeline_articles VALUES ($1, $2, $3, $4, $5, 1) ON CONFLICT (id)
  DO UPDATE SET cents = excluded.cents, stock = excluded.stock, discount = excluded.discount,
    writes = pipeline_articles.writes + 1`
const FORGET = 'DELETE FROM pipeline_articles WHERE shard = $1'
const MOVED = 'SELECT id FROM pipeline_articles WHERE shard < $1'
const REFILE = 'UPDATE pipeline_articles SET shard = $1 WHERE id = $2'

const [servers = '127.0.0.1:4222', address = 'shop.db'] = process.argv.slice(2)
const db = await openDatabase(address, 'pipeline-member')
const client = await connect({ cluster: 'shop', nats: { servers }, connectTimeoutMs: 60_000 })

// These feeds delete nothing. With deletes, look at `deleted` (../cdc-out.ts).
const source = new Source(client.cache('articles'), {
  group: 'pipeline',

  ratePerSecond: 1500, // what the database is to take
  markEveryMs: 200
})
const withOffer = new AsyncMap(client.cache('offers'), {
  key: ({ fields }: SourceRecord) => fields['offer'] as string | undefined,
  map: (
    { key, shard, fields: { cents, stock } },
    offer
  ) => [key, shard, cents, stock, offer?.['discount']]
})
const sink = new DatabaseSink(db.cursors, {
  name: 'pipeline',
  async write (rows: readonly unknown[][], tx, { resets, numbering }) {
    console.log(`storing ${rows.length} rows`)
    // After a split or a merge the shards have other numbers.
    for (const { id } of resets.length > 0 ? await db.query(MOVED, [numbering.least], tx) : []) {
      await db.query(REFILE, [numbering.shardOf(id as string), id], tx)
    }
    // A killed node may have shown writes that nobody had stored. Then their shard is reset.
    for (const shard of resets) await db.query(FORGET, [shard], tx)
    for (const row of rows) await db.query(UPSERT, row, tx) // in the transaction of the cursors
  }
})

process.once('SIGTERM', () => source.stop())
await pipeline(source.restore(sink.claim), withOffer, sink)
await client.close()
await db.close()
