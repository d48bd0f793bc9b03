import { once } from 'node:events'
import { pipeline } from 'node:stream/promises'
import test, { type ExecutionContext } from 'ava'
import pg from 'pg'
import { DatabaseSink, postgresDatabase } from '../../../connectors/index.js'
import { startPostgres, startRestartablePostgres } from '../../examples/postgres-server.js'
import { markOf } from '../common/pipelines.js'
import { databaseContract } from './database-contract.js'

async function connect (t: ExecutionContext, address: string): Promise<pg.Client> {
  const db = new pg.Client(address)
  await db.connect()
  t.teardown(() => db.end())
  return db
}

databaseContract<pg.Client>('PostgreSQL', async t => {
  const address = await startPostgres(t)
  return async () => {
    const db = await connect(t, address)
    await db.query('CREATE TABLE IF NOT EXISTS effects (n integer)')
    return {
      database: postgresDatabase(db),
      insert: (tx, n) => tx.query('INSERT INTO effects VALUES ($1)', [n]),
      effects: async () => (await db.query('SELECT n FROM effects ORDER BY n')).rows.map(it => it.n)
    }
  }
})

test.serial('a write that fails unseen, or rolls back, commits no mark (SPEC P7)', async t => {
  const db = await connect(t, await startPostgres(t))
  for (const sql of ['SELECT 1 / 0', 'ROLLBACK']) {
    const sink = new DatabaseSink(postgresDatabase(db), {
      name: 'p',
      write: (_, tx) => tx.query(sql).catch(() => {})
    })
    t.deepEqual(await sink.claim([0]), [])
    await t.throwsAsync(pipeline([1, markOf(() => t.fail(), { 0: 'a' })], sink), {
      message: /transaction/
    })
  }
})

function poolOf (t: ExecutionContext, connectionString: string): pg.Pool {
  const pool = new pg.Pool({ connectionString })
  t.teardown(() => pool.end())
  return pool
}

databaseContract<pg.PoolClient>('a pool of PostgreSQL', async t => {
  const address = await startPostgres(t)
  return async () => {
    const pool = poolOf(t, address)
    await pool.query('CREATE TABLE IF NOT EXISTS effects (n integer)')
    return {
      database: postgresDatabase<pg.PoolClient>(pool),
      insert: (tx, n) => tx.query('INSERT INTO effects VALUES ($1)', [n]),
      effects: async () =>
        (await pool.query('SELECT n FROM effects ORDER BY n')).rows.map(it => it.n)
    }
  }
})

test.serial('a sink with a pool survives restarts of the server (SPEC P11)', async t => {
  const server = await startRestartablePostgres(t)
  const pool = poolOf(t, server.url)
  await pool.query('CREATE TABLE effects (n integer)')
  let [calls, restarted] = [0, Promise.resolve()]
  const restart = async (): Promise<void> => {
    await server.stop()
    restarted = once(sink, 'retry').then(() => server.start())
  }
  const sink = new DatabaseSink(postgresDatabase(pool), {
    name: 'p',
    async write (items: readonly number[], tx) {
      for (const n of items) await tx.query('INSERT INTO effects VALUES ($1)', [n])
      if (++calls === 1) await restart() // within a transaction
    }
  })
  await sink.claim([0])
  const whileIdle = markOf(() => restarted.then(restart), { 0: 'a' })
  await pipeline([1, 2, whileIdle, 3, markOf(() => {}, { 0: 'b' })], sink)
  await restarted
  const { rows } = await pool.query('SELECT n FROM effects ORDER BY n')
  t.deepEqual([rows.map(it => it.n), await sink.claim([0])], [[1, 2, 3], ['b']])
  t.true(sink.counts.retries >= 2)
})

test.serial('a wrong database, and a lost single client, end the sink (SPEC P11)', async t => {
  const address = await startPostgres(t)
  const items = [1, markOf(() => t.fail(), { 0: 'a' })]
  const wrong = new DatabaseSink(postgresDatabase(poolOf(t, `${address}x`)), {
    name: 'p',
    write () {}
  })
  await t.throwsAsync(wrong.claim([0]), { code: '3D000' })
  await t.throwsAsync(pipeline([1, markOf()], wrong), { code: '3D000' })
  const client = (await connect(t, address)).on('error', () => {})
  const sink = new DatabaseSink(postgresDatabase(client), {
    name: 'p',
    write: (_, tx) => tx.query('SELECT pg_terminate_backend(pg_backend_pid())')
  }).on('retry', () => {})
  await sink.claim([0])
  await t.throwsAsync(pipeline(items, sink), { message: /not queryable/ })
})
