/** Change events of a real database, against its final state. Triggers stand for Debezium. */
import { pipeline } from 'node:stream/promises'
import { setImmediate as nextTurn } from 'node:timers/promises'
import test from 'ava'
import Database from 'better-sqlite3'
import { ChangeCapture, Sink, type ChangeCaptureOptions,
  type TableMapping } from '../../../connectors/index.js'
import type { Fields } from '../../../index.js'
import { SimRandom } from '../../../verification/sim/random.js'
import { startCluster } from '../../support/cluster.js'
import { describeSeed, pickSeed } from '../../support/ports.js'
import { markOf, numbersBelow, through } from '../common/pipelines.js'

const SKUS = 12
const TABLES: ChangeCaptureOptions['tables'] = {
  products: { key: 'sku', fields: { name: 'value' } },
  prices: { key: 'sku', fields: { price: 'value' } },
  reviews: { key: 'sku', id: 'id', children: { stars: 'value' } },
  sales: { key: 'sku', id: 'id', counters: { sold: 'value' }, sets: { sizes: 'value' } }
}

/** @returns `early`: a snapshot, and a stream that begins before it; `late`: the rest of that */
function runDatabase (db: Database.Database, random: SimRandom) {
  db.exec('CREATE TABLE log (lsn integer PRIMARY KEY, name text, op text, before text, after text)')
  const rowOf = (it: string) =>
    `json_object('id', ${it}.id, 'sku', ${it}.sku, 'value', ${it}.value)`
  for (const [name, { id }] of Object.entries(TABLES)) {
    db.exec(
      `CREATE TABLE ${name} (id integer PRIMARY KEY, sku int ${id ? '' : 'UNIQUE'}, value int)`
    )
    for (const [verb, op] of [['INSERT', 'c'], ['UPDATE', 'u'], ['DELETE', 'd']]) {
      const [before, after] = [op === 'c' ? 'NULL' : rowOf('old'),
        op === 'd' ? 'NULL' : rowOf('new')]
      db.exec(`CREATE TRIGGER ${name}_${op} AFTER ${verb} ON ${name} BEGIN
        INSERT INTO log VALUES (NULL, '${name}', '${op}', ${before}, ${after}); END`)
    }
  }
  const change = (): void => {
    const name = Object.keys(TABLES)[random.int(0, 3)]
    const [id, sku, value] = [random.int(1, 30), random.int(0, SKUS - 1), random.int(1, 9)]
    db.exec(
      [
        `INSERT OR IGNORE INTO ${name} VALUES (${id}, ${sku}, ${value})`,
        `UPDATE ${name} SET value = ${value} WHERE id = ${id}`,
        `UPDATE OR IGNORE ${name} SET sku = ${sku} WHERE id = ${id}`,
        `DELETE FROM ${name} WHERE id = ${id}`
      ][name === 'sales' ? 0 : random.int(0, 3)] as string
    )
  }
  for (let i = 0; i < 300; i++) change()
  const lsn = db.prepare<[], number>('SELECT max(lsn) FROM log').pluck().get() ?? 0
  const snapshot = Object.keys(TABLES).flatMap(table =>
    db.prepare(`SELECT * FROM ${table}`).all().map(after => ({
      op: 'r',
      after,
      source: { table, lsn }
    }))
  )
  for (let i = 0; i < 400; i++) change()
  const log = db.prepare<[number], Record<string, string>>('SELECT * FROM log WHERE lsn > ?')
  const stream = log.all(lsn - 30).map(({ op, name, before, after, lsn: at }) => ({
    payload: {
      op,
      before: JSON.parse(before ?? 'null'),
      after: JSON.parse(after ?? 'null'),
      source: { table: name, lsn: at }
    }
  }))
  return { early: [...snapshot, ...stream.slice(0, 30)], late: stream.slice(30) }
}

function recordOf (db: Database.Database, sku: number): Fields | undefined {
  const rows = (table: string) =>
    db.prepare<[number], { id: number, value: number }>(`SELECT * FROM ${table} WHERE sku = ?`).all(
      sku
    )
  const sold = rows('sales').map(({ value }) => value)
  const fields = [
    ...rows('products').map(({ value }) => ['name', value]),
    ...rows('prices').map(({ value }) => ['price', value]),
    ...rows('reviews').map(({ id, value }) => [`stars:${id}`, value]),
    ...sold.length === 0
      ? []
      : [['sold', sold.reduce((a, b) => a + b)], ['sizes',
        [...new Set(sold)].sort((a, b) => a - b)]]
  ]
  return fields.length === 0 ? undefined : Object.fromEntries(fields)
}

for (const overload of ['wait', 'coalesce'] as const) {
  test(`repeated events in any order end as the tables, under '${overload}' (SPEC P8)`, async t => {
    const [seed, db] = [pickSeed(), new Database(':memory:')]
    t.log(describeSeed(seed))
    const random = new SimRandom(seed)
    const { early, late } = runDatabase(db, random)
    const cluster = await startCluster(t, ['a', 'b'], { seed })
    // Only the events up to the position of the snapshot keep their order among each other.
    const shuffled = () => {
      const times = early.map(() => random.int(0, 1e9)).sort((a, b) => a - b)
      return [...early, ...late].map((event, i) => ({ event, at: times[i] ?? random.int(0, 1e9) }))
        .sort((a, b) => a.at - b.at).map(it => it.event)
    }
    await cluster.time.wait(Promise.all(['a', 'b'].map(node => {
      const sink = new Sink(cluster.cache(node), { overload, maxInFlight: 20, ack: 'all' })
      return pipeline(shuffled(), new ChangeCapture({ tables: TABLES }), sink)
    })))
    const found = await cluster.time.wait(
      cluster.cache('a').getMany(numbersBelow(SKUS).map(String))
    )
    t.deepEqual(found, numbersBelow(SKUS).map(sku => recordOf(db, sku)))
  })
}

test('other tables, heartbeats and values that an update left out are passed over', async t => {
  const capture = new ChangeCapture({
    tables: { 'shop.products': { key: 'id', fields: ['a', 'b'] } }
  })
  const warnings: string[] = []
  capture.on('warning', message => warnings.push(message))
  const source = { db: 'shop', table: 'products', file: 'binlog.000002', pos: 4 }
  const events = await through([
    { ts_ms: 1 },
    { payload: null },
    { status: 'BEGIN', id: '1', event_count: null },
    { source, ddl: 'ALTER TABLE products DROP c' },
    { op: 'm', source: { ...source, table: '' } },
    'null',
    { op: 'c', after: {}, source: { ...source, table: 'other' } },
    { op: 'c', after: {}, source: { ...source, table: 'other' } },
    { op: 'u', after: { id: 1, a: null, b: '__debezium_unavailable_value' }, source }
  ], capture)
  t.deepEqual(events, [{ key: '1', fields: { a: null }, sequence: (2 * 2 ** 32 + 4) * 2 + 2 }])
  t.like(capture.counts, { captured: 1, ignored: 8 })
  t.deepEqual(warnings, [
    'ChangeCapture: the table shop.other has no mapping, and is ignored. List it in `tables`, ' +
    '`partitions` or `ignore`'
  ])
})

test('events and mappings that cannot work are refused by name', async t => {
  const source = { table: 'sales', lsn: 1 }
  for (
    const [event, message] of [
      [{ op: 't', source }, /is a truncate.*new cache/],
      [{ op: 'd', before: { id: 1, sku: 1 }, source }, /use children/],
      [{ op: 'd', before: { id: 1 }, source: { ...source, table: 'reviews' } }, /sku/],
      [{ op: 'c', after: {}, source: { table: 'sales' } }, /position/]
    ] as const
  ) await t.throwsAsync(through([event], new ChangeCapture({ tables: TABLES })), { message })
  const tables = { a: { key: 'id', fields: ['name'] }, b: { key: 'id', fields: ['name'] } }
  t.throws(() => new ChangeCapture({ tables }), { message: /name of b is a field of a too/ })
})

const eventsOf = (table: TableMapping, event: object, source = {}) =>
  through(
    [{ ...event, source: { table: 't', lsn: 1, ...source } }],
    new ChangeCapture({ tables: { t: table } })
  )

test('a value that an update left out reaches no field, in any form (SPEC P8)', async t => {
  const left = '__debezium_unavailable_value'
  const after = { id: 1, n: 2, doc: left, texts: [left], ints: [...Buffer.from(left)] }
  const fields = {
    n: 'n',
    texts: 'texts',
    ints: 'ints',
    doc: (row: Fields) => JSON.parse(row['doc'] as string)
  }
  t.like(await eventsOf({ key: 'id', fields }, { op: 'u', after }), [{
    fields: { n: 2, texts: undefined, ints: undefined }
  }])
  const refused = { message: /REPLICA IDENTITY FULL/ }
  await t.throwsAsync(eventsOf({ key: 'id', fields }, { op: 'c', after }), refused)
  await t.throwsAsync(
    eventsOf({ key: 'id', fields: { all: row => ({ ...row }) } }, { op: 'u', after }),
    refused
  )
})

test('a delete that does not tell its key is refused, unless keys may be null', async t => {
  const [table, event] = [{ key: 'sku', fields: ['n'] }, { op: 'd', before: { sku: null } }]
  await t.throwsAsync(eventsOf(table, event), { message: /REPLICA IDENTITY FULL/ })
  t.deepEqual(await eventsOf({ ...table, nullableKey: true }, event), [])
})

test('the rows of one event of MySQL have an order, and a large row goes in chunks', async t => {
  const event = { op: 'c', after: { id: 1, a: 'x'.repeat(40_000), b: 1 } }
  const events = await eventsOf({ key: 'id', fields: ['a', 'b'] }, event, {
    file: 'log.0',
    pos: 4,
    row: 3
  })
  t.deepEqual(events[1], { key: '1', fields: { b: 1 }, sequence: 16 })
})

test('functions of a mapping hide neither a lost key nor a value that was left out', async t => {
  const table: TableMapping = {
    key: row => `sku-${row['sku']}`,
    id: 'id',
    children: { row: row => row, copy: row => structuredClone(row) }
  }
  const [row, refused] = [{ id: 1, sku: 'A', body: 'b' }, { message: /REPLICA IDENTITY FULL/ }]
  t.like(await eventsOf(table, { op: 'c', after: row }), [{
    fields: { 'row:1': row, 'copy:1': row }
  }])
  await t.throwsAsync(eventsOf(table, { op: 'd', before: { id: 1, sku: null } }), refused)
  t.is((await eventsOf(table, { op: 'd', before: { ...row, sku: '' } })).length, 1, 'it is whole')
  const after = { ...row, body: '__debezium_unavailable_value' }
  await t.throwsAsync(
    eventsOf({ ...table, children: { row: it => it } }, { op: 'u', after }),
    refused
  )
})

test('a mark waits for onFailed, and one that rejects fails the stream (SPEC P1)', async t => {
  const capture = (onFailed: () => Promise<unknown>) =>
    new ChangeCapture({ tables: TABLES, onFailed })
  let [isStored, passed] = [false, 0]
  const slow = capture(() => nextTurn().then(() => isStored = true))
  await through(['no event', markOf()], slow.on('data', () => t.true(isStored)))
  const failing = capture(() => Promise.reject(new Error('full'))).on('data', () => passed++)
  await t.throwsAsync(through(['no event', markOf()], failing), { message: 'full' })
  t.is(passed, 0)
})
