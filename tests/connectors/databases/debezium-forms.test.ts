/** The forms in which Debezium sends changes: each is mapped, or refused by name (SPEC P8). */
import { pipeline } from 'node:stream/promises'
import test, { type ExecutionContext } from 'ava'
import avro from 'avsc'
import { ChangeCapture, Sink, type ChangeCaptureOptions } from '../../../connectors/index.js'
import type { Fields } from '../../../index.js'
import { startCluster } from '../../support/cluster.js'
import { through } from '../common/pipelines.js'

const ORDERS = { key: 'id', fields: ['total'] }
const SOURCE = { db: 'shop', schema: 'public', table: 'orders', lsn: 10 }
const DECIMAL = { type: 'bytes', name: 'org.apache.kafka.connect.data.Decimal' }

const created = (after: object, source = {}) => ({
  op: 'c',
  after,
  source: { ...SOURCE, ...source }
})
const withSchema = (total: unknown, schema: object) => ({
  schema: { fields: [{ field: 'after', fields: [{ field: 'total', ...schema }] }] },
  payload: created({ id: 1, total })
})

async function captured (items: readonly unknown[], options: Partial<ChangeCaptureOptions> = {}) {
  const warnings: string[] = []
  const capture = new ChangeCapture({ tables: { orders: ORDERS }, ...options })
  const events = await through(items, capture.on('warning', it => warnings.push(it)))
  const rows = (events as Array<{ key: string, fields: object }>).map(it => [it.key, it.fields])
  return { rows, warnings }
}

test('a table is found by its name, also with its schema or database', async t => {
  for (const name of ['orders', 'public.orders', 'shop.orders', 'shop.public.orders']) {
    const { rows } = await captured([created({ id: 1, total: 5 })], { tables: { [name]: ORDERS } })
    t.deepEqual(rows, [['1', { total: 5 }]], name)
  }
})

test('partitions share the fields of their table, and are never dropped silently', async t => {
  const items = ['orders_2027_01', 'orders_default'].map((table, id) =>
    created({ id, total: 5 }, { table })
  )
  for (const item of items) {
    await t.throwsAsync(captured([item]), {
      message: /orders_\w+ seems to be a partition of orders/
    })
  }
  for (
    const tables of [{
      orders: { ...ORDERS, partitions: [/^orders_\d/g, 'public.orders_default'] }
    }, { orders_2027_01: ORDERS, orders_default: ORDERS }]
  ) t.is((await captured([...items, ...items], { tables })).rows.length, 4)
  t.deepEqual(await captured(items, { ignore: [/^orders_/] }), { rows: [], warnings: [] })
})

test('flattened rows, MongoDB and CloudEvents are refused by name', async t => {
  for (
    const [item, message] of [
      [{ id: 3, source: 'web', __op: 'c', __table: 'orders' }, /ExtractNewRecordState/],
      [{ id: 3, ts_ms: 1 }, /ExtractNewRecordState/],
      [{ id: 3, payload: null }, /ExtractNewRecordState/],
      [{ op: 'c', after: '{}', source: { db: 'shop', collection: 'orders' } }, /MongoDB/],
      [{ specversion: '1.0', source: '/debezium/postgresql/shop', data: {} }, /CloudEvent/],
      [{ op: 'c', after: {}, source: {} }, /no source.table/],
      [Buffer.of(0, 0, 0, 0, 1, 2), /decode Avro first/]
    ] as const
  ) await t.throwsAsync(captured([item]), { code: 'VALUE_REFUSED', message })
})

test('decimals, dates, times and bytes are decoded by the schema', async t => {
  const scaled = (scale: number) => ({ ...DECIMAL, parameters: { scale: String(scale) } })
  const time = (name: string) => ({ type: 'int64', name: `io.debezium.time.${name}` })
  for (
    const [encoded, schema, total] of [
      ['ASc=', scaled(2), 2.95],
      ['kg==', scaled(2), -1.1],
      ['AA==', scaled(2), 0],
      ['ZA==', scaled(1), 10],
      ['AQ==', scaled(-2), 100],
      [2.95, scaled(2), 2.95],
      [{ scale: 3, value: '/WK9SbGJjr27NQ==' }, {}, '-12345678901234567890.123'],
      [['Dw==', null], { type: 'array', items: scaled(1) }, [1.5, null]],
      ['AQI=', { type: 'bytes' }, Uint8Array.of(1, 2)],
      ['ASc=', { type: 'string' }, 'ASc='],
      [19_797, time('Date'), '2024-03-15'],
      [19_797, { name: 'org.apache.kafka.connect.data.Date' }, '2024-03-15'],
      [29_760_123, time('Time'), '08:16:00.123'],
      [-90_000_000_001, time('MicroTime'), '-25:00:00.000001'],
      [-1, time('Timestamp'), '1969-12-31T23:59:59.999'],
      ['1710490560123456789', time('NanoTimestamp'), '2024-03-15T08:16:00.123456789'],
      ['9223372036854775807', time('MicroTimestamp'), 'infinity']
    ] as const
  ) t.deepEqual((await captured([withSchema(encoded, schema)])).rows, [['1', { total }]])
})

test('text from Debezium without a schema is refused, unless decimals are plain', async t => {
  const ofFunction = {
    orders: { key: 'id', fields: { total: (row: Fields) => `${row['total']}` } }
  }
  for (const total of ['ASc=', 'AMNQ', ['AMNQ'], Uint8Array.of(1, 39)]) {
    const item = created({ id: 1, total }, { connector: 'postgresql' })
    for (const options of [{}, { tables: ofFunction }]) {
      await t.throwsAsync(captured([item], options), {
        message: /schemas.enable=true.*decimal.handling.mode.*plainDecimals/
      })
    }
    t.deepEqual((await captured([item], { plainDecimals: true })).rows, [['1', { total }]])
  }
  const unmapped = created({ id: 2n ** 60n, total: 5, note: 'AMNQ' }, { connector: 'postgresql' })
  t.deepEqual((await captured([unmapped])).rows, [[String(2n ** 60n), { total: 5 }]])
})

test('the default of an optional column is refused, unless Debezium keeps nulls', async t => {
  const schema = { type: 'int32', optional: true, default: 5 }
  await t.throwsAsync(captured([withSchema(5, schema)]), {
    message: /total.*replace.null.with.default=false.*keepsNulls/
  })
  for (
    const [total, optional, keepsNulls] of [[5, true, true], [6, true, false], [5, false,
      false]] as const
  ) {
    const { rows } = await captured([withSchema(total, { ...schema, optional })], { keepsNulls })
    t.deepEqual(rows, [['1', { total }]])
  }
})

test('an update is refused if null may stand for a large array that it left alone', async t => {
  const updated = (items: object, before: object | null = null) => {
    const { schema, payload } = withSchema(null, { type: 'array', items })
    return { schema, payload: { ...payload, op: 'u', before } }
  }
  const time = { type: 'int64', name: 'io.debezium.time.MicroTimestamp' }
  for (const items of [{ type: 'double' }, { type: 'boolean' }, DECIMAL, time]) {
    await t.throwsAsync(captured([updated(items)]), { message: /total.*REPLICA IDENTITY FULL/ })
    const whole = [updated(items, { id: 1, total: [] }), withSchema(null, { type: 'array', items })]
    t.deepEqual((await captured(whole)).rows, [['1', { total: null }], ['1', { total: null }]])
  }
  t.deepEqual((await captured([updated({ type: 'int32' })])).rows, [['1', { total: null }]])
})

test('a 64-bit key keeps its digits, and one that was rounded is refused for that', async t => {
  const id = '1790000000000000123'
  const text = JSON.stringify(created({ id: JSON.rawJSON(id), total: 5 }))
  for (const item of [text, Buffer.from(text), created({ id: BigInt(id), total: 5n })]) {
    t.deepEqual((await captured([item])).rows, [[id, { total: 5 }]])
  }
  for (const item of [JSON.parse(text), withSchema(Number(id), { type: 'int64' })]) {
    await t.throwsAsync(captured([item]), { message: /too large for a number and was rounded/ })
  }
})

test('records that Avro has decoded are read, without the placeholder in bytes', async t => {
  const record = (name: string, fields: object) => ({
    type: 'record',
    name: `shop.${name}`,
    fields: Object.entries(fields).map(([field, type]) => ({ name: field, type }))
  })
  const schema = record('Envelope', {
    op: 'string',
    after: ['null',
      record('Value', { id: 'string', total: ['null', 'int'], pdf: ['null', 'bytes'] })],
    source: record('Source', { connector: 'string', table: 'string', lsn: ['null', 'long'] })
  }) as avro.Schema
  const pdf = Buffer.from('__debezium_unavailable_value')
  const bytes = avro.Type.forSchema(schema).toBuffer({
    ...created({ id: '1', total: 5, pdf }, { connector: 'postgresql' }),
    op: 'u'
  })
  for (const wrapUnions of [false, true]) {
    const { rows } = await captured(
      [avro.Type.forSchema(schema, { wrapUnions }).fromBuffer(bytes)],
      {
        tables: { orders: { key: 'id', fields: ['total', 'pdf'] } }
      }
    )
    t.deepEqual(rows, [['1', { total: 5 }]])
  }
})

test('a column that was dropped or is not there yet has no field, and one warning', async t => {
  const { rows, warnings } = await captured([created({ id: 1 }), created({ id: 2, other: 1 })])
  t.deepEqual(rows, [['1', { total: undefined }], ['2', { total: undefined }]])
  t.regex(warnings.join('\n'), /^.*orders has no column total.*$/)
})

/** Each run has a ChangeCapture of its own, as after a restart. @returns the total in the end */
async function totalAfter (t: ExecutionContext, ...runs: ReadonlyArray<readonly object[]>) {
  const cluster = await startCluster(t, ['a'])
  for (const items of runs) {
    const capture = new ChangeCapture({ tables: { orders: ORDERS } }).on('warning', () => {})
    await cluster.time.wait(pipeline(items, capture, new Sink(cluster.cache('a'))))
  }
  return (await cluster.time.wait(cluster.cache('a').get('1')))?.['total']
}

const change = (op: string, total: number, source: object) => ({
  op,
  [op === 'd' ? 'before' : 'after']: { id: 1, total },
  source: { table: 'orders', ...source }
})
const postgres = (op: string, total: number, lsn: number, lastCommit?: number, ts_ms = 0) =>
  change(op, total, { lsn, ts_ms, sequence: JSON.stringify([lastCommit ?? null, lsn]) })

test('a new snapshot wins over what was streamed before it', async t => {
  const [old, snapshot] = [postgres('u', 1, 200, 150), postgres('r', 2, 300)]
  t.is(await totalAfter(t, [postgres('r', 0, 100), old], [snapshot]), 2)
  t.is(await totalAfter(t, [old, snapshot, old]), 2)
  t.is(await totalAfter(t, [postgres('u', 3, 400, 350), snapshot]), 3)
  t.regex(
    (await captured([old, snapshot])).warnings.join(),
    /new snapshot.*does not list deleted rows/
  )
  const mysql = (op: string, total: number, pos: number) => change(op, total, { file: 'b.1', pos })
  t.is(await totalAfter(t, [mysql('u', 1, 200)], [mysql('r', 2, 300)]), 2)
})

test('a transaction that was open during a snapshot wins over it', async t => {
  const items = [postgres('r', 1, 300), postgres('u', 2, 280), postgres('u', 3, 290, 320)]
  t.is(await totalAfter(t, items), 3)
  t.is(await totalAfter(t, items, items), 3)
  t.is(await totalAfter(t, [...items, postgres('d', 3, 295, 320)]), undefined)
})

test('a transaction that was open during an incremental snapshot wins after a restart', async t => {
  const snapshot = change('r', 1, { snapshot: 'incremental', sequence: '["300","300"]' })
  const [first, second] = [postgres('u', 2, 280, 320), postgres('u', 3, 290, 320)]
  t.is(await totalAfter(t, [snapshot], [first]), 2)
  t.is(await totalAfter(t, [snapshot, first], [second]), 3)
  t.is(await totalAfter(t, [snapshot], [first, postgres('d', 2, 290, 320)]), undefined)
  t.is(await totalAfter(t, [snapshot, first, postgres('u', 4, 400, 350)], [first]), 4)
  const later = [postgres('u', 6, 410, 500), postgres('u', 5, 400, 500)]
  t.is(await totalAfter(t, [snapshot], [first, ...later]), 6, 'later ones may come in any order')
})

test('the changes of a transaction of MariaDB count in their order', async t => {
  const mariadb = (op: string, total: number, row: number) =>
    change(op, total, { connector: 'mariadb', file: 'b.1', pos: 400, row })
  t.is(await totalAfter(t, [mariadb('c', 1, 5), mariadb('u', 2, 0)]), 2)
  t.is(await totalAfter(t, [mariadb('c', 1, 0), mariadb('d', 1, 0)]), undefined)
  t.is(await totalAfter(t, [mariadb('d', 1, 0)], [mariadb('c', 2, 0)]), 2)
})

test('a log that goes back stops the stream, and a long transaction does not', async t => {
  const [first, hourMs] = [postgres('u', 1, 900, 800), 3_600_000]
  for (const later of [postgres('u', 2, 50, 40, hourMs), postgres('r', 2, 50, undefined, hourMs)]) {
    await t.throwsAsync(captured([first, later]), { message: /went back from 900 to 50/ })
  }
  const long = [postgres('u', 2, 50, 950, hourMs), postgres('u', 2, 60, undefined, 2 * hourMs)]
  t.is((await captured([first, ...long, first])).rows.length, 4)
})
