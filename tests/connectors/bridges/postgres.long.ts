/** A bridge to a table of a real PostgreSQL. */
import test from 'ava'
import pg from 'pg'
import type { PostgresTableOptions } from '../../../connectors/index.js'
import { RunScope } from '../../../verification/chaos/scope.js'
import { startRestartablePostgres, type PostgresServer } from '../../examples/postgres-server.js'
import { becomes, openBridgeNode } from './support.js'

const scope = new RunScope(line => process.stderr.write(`${line}\n`), new AbortController().signal)
let server: PostgresServer
let pool: pg.Pool

test.before(async () => {
  server = await startRestartablePostgres(scope)
  pool = new pg.Pool({ connectionString: server.url }).on('error', () => {})
  scope.teardown(() => pool.end())
})
test.after.always(() => scope.end())

const to = (options: Omit<PostgresTableOptions, 'url'>) => ({
  cache: 'main',
  group: 'table',
  to: { postgres: { url: server.url, ...options } }
})
const rows = (text: string) => async () => (await pool.query({ text, rowMode: 'array' })).rows

test.serial('a table follows the cache across a restart, and is rebuilt (SPEC P13)', async t => {
  const { start, main } = await openBridgeNode(t)
  const config = to({ table: 'it"s; --' })
  const all = rows('SELECT * FROM "it""s; --" ORDER BY key')
  await main.putMany([["a'", { n: 1 }], ['b', { n: 2 }]])
  const both = [start(config), start(config)]
  await Promise.all(both.map(it => it.ready()))
  await becomes(t, all, [["a'", { n: 1 }], ['b', { n: 2 }]])
  await server.stop()
  await Promise.all([main.delete("a'"), main.increment('b', 'sold', 3)])
  await server.start()
  await becomes(t, all, [['b', { n: 2, sold: 3 }]])
  await Promise.all(both.map(it => it.stop()))
  await pool.query('DROP TABLE "it""s; --"')
  await start(config).ready()
  await becomes(t, all, [['b', { n: 2, sold: 3 }]])
})

test.serial('columns get their types, and a row that does not fit is a dead letter', async t => {
  const { start, main, letters } = await openBridgeNode(t)
  await pool.query('CREATE TABLE typed (sku text PRIMARY KEY, n int, tags text[], image bytea)')
  const config = to({ table: 'typed', key: 'sku', columns: { n: 'count', tags: 't', image: 'i' } })
  const all = rows('SELECT * FROM typed ORDER BY sku')
  await main.putMany([['a', { count: 1, t: ['x'], i: new Uint8Array([0, 255]) }], ['bad', {
    count: 'many'
  }], ['c', { count: 3 }], ['nul', { t: ['\0'] }]])
  await t.throwsAsync(start(config).ended, { code: 'VALUE_REFUSED', message: /refuses the record/ })
  start({ ...config, deadLetters: 'dead' })
  await becomes(t, all, [['a', 1, ['x'], Buffer.from([0, 255])], ['c', 3, null, null]])
  await becomes(t, async () => (await letters()).map(it => it['key'] as string).sort(), ['bad',
    'nul'])
  await main.unset('a', ['t', 'i'])
  await becomes(t, all, [['a', 1, null, null], ['c', 3, null, null]])
})

test.serial('a table that cannot be kept equal is refused, and left alone', async t => {
  const { start } = await openBridgeNode(t)
  await pool.query(`CREATE TABLE used (key text PRIMARY KEY, n int); INSERT INTO used VALUES ('x');
    CREATE TABLE loose (key text, n int); CREATE TABLE numbered (key int PRIMARY KEY, n int)`)
  for (
    const [table, column, message] of [['absent', 'n', /does not exist/], ['used', 'm',
      /has no column m/], ['used', 'n', /has rows that this bridge has not written/], ['loose', 'n',
      /no unique/], ['numbered', 'n', /must have the type text/]] as const
  ) {
    const { ended } = start(to({ table, columns: [column] }))
    await t.throwsAsync(ended, { code: 'CONFIG_INVALID', message })
  }
  t.deepEqual(await rows('SELECT key FROM used')(), [['x']])
})
