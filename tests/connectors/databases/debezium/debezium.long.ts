/** Tables of a real PostgreSQL arrive exactly through real Debezium (SPEC P8). */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import test from 'ava'
import pg from 'pg'
import { ChangeCapture, Sink, type ChangeCaptureOptions } from '../../../../connectors/index.js'
import { openNode } from '../../../../index.js'
import { startPostgres } from '../../../examples/postgres-server.js'
import { checkout } from '../../../support/checkout.js'
import { describeSeed, pickSeed, seededRandom } from '../../../support/ports.js'
import { buildDebezium, type Debezium } from './debezium.js'

const FIRST_ID = 1_790_000_000_000_000_100n
/** Too large and too random to stay within its row, so an update leaves it out. */
const LARGE = "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 400) i)"
const TABLES: ChangeCaptureOptions['tables'] = {
  'shop.items': {
    key: 'id',
    fields: ['name', 'price', 'weight', 'day', 'opens', 'seen', 'photo', 'story', 'old', 'added']
  },
  series: { key: 'id', fields: ['state', 'counts', 'rates'] },
  orders: { key: 'item', id: 'id', children: { total: 'total' }, partitions: [/^orders_\d/] }
}
const SCHEMA = `
  CREATE TABLE items (id bigint PRIMARY KEY, name text, price numeric(10, 2), weight numeric,
    day date, opens time, seen timestamp, photo bytea, story text, old int);
  CREATE TABLE orders (id int, month int, item bigint, total numeric(8, 2),
    PRIMARY KEY (id, month, item)) PARTITION BY LIST (month);
  CREATE TABLE orders_1 PARTITION OF orders FOR VALUES IN (1);
  CREATE TABLE orders_2 PARTITION OF orders FOR VALUES IN (2);
  CREATE TABLE series (id text PRIMARY KEY, state text DEFAULT 'new', counts int[], rates float8[]);
  ALTER TABLE series ALTER counts SET STORAGE external, ALTER rates SET STORAGE external;
  INSERT INTO series SELECT 's', 'old', array_agg(i), array_agg(i + 0.5)
    FROM generate_series(1, 900) i;
  CREATE TABLE signals (id text PRIMARY KEY, type text, data text);
  INSERT INTO items VALUES (1, 'Café', 2.95, -0.125, '1969-12-31', '08:16:00.5',
    '2024-03-15 08:16:00.123456', ${LARGE}::bytea, ${LARGE}, 1);
  INSERT INTO items (id, day, seen)
    VALUES (2, 'infinity', '-infinity'), (3, '-infinity', 'infinity');
  INSERT INTO orders VALUES (0, 1, 1, 9.99)`

/** The records that the tables stand for. PostgreSQL itself prints the values. */
async function recordsOf (db: pg.Client): Promise<Map<string, object>> {
  const items = await db.query(
    "SELECT id, to_jsonb(items) - 'id' AS fields, photo FROM items"
  )
  const records = new Map<string, object>(
    items.rows.map(({ id, fields, photo }) => [id, {
      ...fields,
      photo: photo && new Uint8Array(photo)
    }])
  )
  for (const { id, item, total } of (await db.query('SELECT * FROM orders')).rows) {
    records.set(item, { ...records.get(item), [`total:${id}`]: Number(total) })
  }
  for (const { id, ...fields } of (await db.query('SELECT * FROM series')).rows) {
    records.set(id, fields)
  }
  return records
}

test('tables under writes and schema changes arrive through Debezium (SPEC P8)', async t => {
  t.timeout(600_000) // a first run downloads Debezium
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = seededRandom(seed)
  const below = (end: number): number => random.uint32() % end

  const server = await startPostgres(t, 'wal_level=logical')
  const admin = await new pg.Client(server).connect()
  await admin.query("CREATE DATABASE shop ENCODING 'UTF8' TEMPLATE template0")
  await admin.end()
  const url = server.replace(/postgres$/, 'shop')
  const db = await new pg.Client(url).connect()
  t.teardown(() => db.end())
  await db.query(SCHEMA)
  const startDebezium = await buildDebezium(t, url)
  const node = await openNode({ cluster: 'c', caches: { items: { shards: 4 } } })
  t.teardown(() => node.close())
  const cache = node.cache('items')

  const warnings: string[] = []
  const refusals: string[] = []
  const follow = ({ messages }: Debezium, keepsNulls = false): Promise<void> => {
    const onFailed = (error: Error): void => {
      if (!error.message.includes('of series')) throw error
      refusals.push(error.message)
    }
    const capture = new ChangeCapture({ tables: TABLES, ignore: ['signals'], keepsNulls, onFailed })
    return pipeline(messages, capture.on('warning', it => warnings.push(it)), new Sink(cache))
  }
  const arrives = async (following: Promise<void>, what: string): Promise<void> => {
    const expected = await recordsOf(db)
    const differences = async () => {
      const found = new Map((await Array.fromAsync(cache.scan())).map(it => [it.key, it.fields]))
      return [...new Set([...expected.keys(), ...found.keys()])]
        .map(key => ({ key, found: found.get(key), expected: expected.get(key) }))
        .filter(it => !isDeepStrictEqual(it.found, it.expected))
    }
    for (let tries = 0; tries < 1200 && (await differences()).length > 0; tries++) {
      await Promise.race([following, sleep(100)])
    }
    t.deepEqual(await differences(), [], what)
  }
  const write = async (transactions: number): Promise<void> => {
    const statement = (): string | undefined => {
      const [id, other] = [below(20), below(20)].map(n => FIRST_ID + BigInt(n))
      const [order, n] = [below(20) + 1, below(200_000) - 100_000]
      return [
        `INSERT INTO items (id, name, price, weight, day, seen) VALUES (${id}, 'n${n}', ${n / 100},
          ${n / 1000}, date '2024-01-01' + ${n % 999}, now()) ON CONFLICT DO NOTHING`,
        `UPDATE items SET price = ${n / 100}, name = NULL WHERE id IN (1, ${id})`,
        `UPDATE items SET id = ${other} WHERE id = ${id}
          AND ${other} NOT IN (SELECT id FROM items)`,
        `DELETE FROM items WHERE id = ${id}`,
        `INSERT INTO orders SELECT ${order}, 1, ${id}, ${n / 100}
          WHERE ${order} NOT IN (SELECT id FROM orders)`,
        `UPDATE orders SET month = 3 - month, item = ${other} WHERE id = ${order}`,
        `DELETE FROM orders WHERE id = ${order}`
      ][below(7)]
    }
    for (let i = 0; i < transactions; i++) {
      await db.query(Array.from({ length: 1 + below(4) }, statement).join(';'))
    }
  }

  await write(30)
  const first = startDebezium()
  let following = follow(first)
  await arrives(following, 'the snapshot')
  await write(150)
  await arrives(following, 'inserts, updates and deletes')

  await db.query("UPDATE series SET state = 'large arrays are left out'")
  await db.query('ALTER TABLE series REPLICA IDENTITY FULL')
  await db.query('UPDATE series SET state = NULL')
  await db.query("UPDATE series SET state = 'whole'")
  await arrives(following, 'large arrays, with the whole row in the log')
  t.deepEqual(
    refusals.map(it => /REPLICA IDENTITY FULL|replace.null.with.default/.exec(it)?.[0]),
    ['REPLICA IDENTITY FULL', 'replace.null.with.default']
  )

  // PostgreSQL logs no rows for a change of the schema, so an update has to send them.
  await db.query('ALTER TABLE items ADD added numeric(4, 1), DROP old')
  await db.query('UPDATE items SET added = 1.5')
  await write(30)
  await arrives(following, 'a column that is added, and one that is dropped')
  t.deepEqual(warnings.map(it => /has no column (\w+)/.exec(it)?.[1]), ['added', 'old'])

  const manual = readFileSync(join(checkout, 'docs/connectors.md'), 'utf8')
  await db.query(/```sql\n([^`]+)/.exec(manual)?.[1] ?? '')
  await db.query('TRUNCATE orders')
  await arrives(following, 'a truncate, with the trigger of the manual')
  await first.stop()
  await following

  await db.query('UPDATE items SET price = 7.77')
  await db.query('ALTER TABLE items ALTER added SET DEFAULT 2')
  following = follow(
    startDebezium({
      'skipped.operations': 'none',
      'converter.replace.null.with.default': 'false',
      'signal.data.collection': 'public.signals',
      'provide.transaction.metadata': 'true',
      'heartbeat.interval.ms': '1000'
    }),
    true
  )
  await arrives(following, 'a new snapshot, with what was changed while nothing was captured')
  await db.query('UPDATE items SET added = NULL')
  await db.query("UPDATE series SET state = 'new'")
  await arrives(following, 'null in a column with a default')
  await db.query('ALTER TABLE items ADD old int DEFAULT 4')
  await db.query('UPDATE items SET price = 1 WHERE id = 2')
  await db.query(`INSERT INTO signals VALUES ('1', 'execute-snapshot',
    '{"data-collections": ["public.items"]}')`)
  await arrives(following, 'an incremental snapshot, which fills a new column')
  await db.query('TRUNCATE items')
  await t.throwsAsync(following, { message: /items is a truncate/ })
})
