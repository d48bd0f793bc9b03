import { pipeline } from 'node:stream/promises'
import test, { type ExecutionContext } from 'ava'
import pg from 'pg'
import { DatabaseSink, postgresDatabase } from '../../../connectors/index.js'
import { startPostgres } from '../../examples/postgres-server.js'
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
  t.throws(() => postgresDatabase(new pg.Pool()), { message: /Pool/ })
})
