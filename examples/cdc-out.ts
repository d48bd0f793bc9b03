// A table that follows a cache, with no loss or repeat: rows and cursors share a transaction.
import { pipeline } from 'node:stream/promises'
import Database from 'better-sqlite3'
import { DatabaseSink, Source, sqliteDatabase, type SourceRecord } from '../connectors/index.js'
import { openNode } from '../index.js'

const node = await openNode({ cluster: 'pricing', caches: { offers: { shards: 16 } } })
const offers = node.cache('offers')
const db = new Database(':memory:') // or postgresDatabase(pool), with a Pool of pg
db.exec('CREATE TABLE prices (key text PRIMARY KEY, price real)')

async function follow (): Promise<void> {
  const sink = new DatabaseSink(sqliteDatabase(db), {
    name: 'prices',
    write (records: readonly SourceRecord[], tx) {
      for (const { key, deleted, fields } of records) {
        if (deleted) tx.prepare('DELETE FROM prices WHERE key = ?').run(key)
        else tx.prepare('REPLACE INTO prices VALUES (?, ?)').run(key, fields['price'])
      }
    }
  })
  const source = new Source(offers, {
    group: 'prices',
    knownKeys: () => db.prepare<[], string>('SELECT key FROM prices').pluck().all(),
    stopWhenIdleMs: 100 // a service leaves this out, and calls source.stop()
  })
  await pipeline(source.restore(sink.claim), sink)
  console.log(sink.counts.written)
}

await offers.putMany([['85123A', { price: 2.55 }], ['71053', { price: 3.39 }]])
await follow() // 2
await offers.delete('71053')
await follow() // 1
console.log(db.prepare('SELECT * FROM prices').all()) // [ { key: '85123A', price: 2.55 } ]

await node.close()
