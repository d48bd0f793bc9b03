/**
 * Cursors in the program's PostgreSQL database. It imports no driver: the program has connected.
 * Rows are locked in the order of their shards, so a claim and a store never wait for each other.
 */
import { assertCalls } from '../../engine/checks/has-calls.js'
import { intervals } from '../../engine/timing.js'
import { AFTER_WORK, BEFORE_WORK, CURSOR_TABLE, type CursorDatabase } from './database.js'

/** A Client of pg is one. A Pool is none: a transaction needs one connection. */
export interface PostgresConnection {
  query(sql: string, values?: unknown[]): Promise<{ rows: unknown[] }>
}

/** Two that create the table at once would fail. */
const CREATE = `SELECT pg_advisory_xact_lock(hashtext('millpond_cursors')); ${CURSOR_TABLE}`
const HAS_TABLE = "SELECT FROM pg_class WHERE oid = to_regclass('millpond_cursors')"
/** A process that stands still would else keep its locks from the next owner. */
const BEGIN =
  `BEGIN; SET LOCAL idle_in_transaction_session_timeout = ${intervals.idleTransactionMs}`
const CLAIM = `INSERT INTO millpond_cursors (name, owner, shard)
  SELECT $1, $2, shard FROM unnest($3::int[]) AS shard ORDER BY shard
  ON CONFLICT (name, shard) DO UPDATE SET owner = excluded.owner RETURNING cursor`
const LOCK = `SELECT shard FROM millpond_cursors
  WHERE name = $1 AND owner = $2 AND shard = ANY($3::int[]) ORDER BY shard FOR UPDATE`
const STORE = `UPDATE millpond_cursors AS own SET cursor = given.cursor
  FROM unnest($3::int[], $4::text[]) AS given (shard, cursor)
  WHERE name = $1 AND owner = $2 AND own.shard = given.shard`

/** Give each sink a connection of its own. @throws TypeError */
export function postgresDatabase<C extends PostgresConnection> (db: C): CursorDatabase<C> {
  assertCalls('the PostgreSQL client', db, ['query'])
  if ('totalCount' in db) throw new TypeError('postgresDatabase needs a Client, and got a Pool')
  return {
    async claim ({ name, owner }, shards) {
      if ((await db.query(HAS_TABLE)).rows.length === 0) await db.query(CREATE)
      const { rows } = await db.query(CLAIM, [name, owner, shards])
      return (rows as Array<{ cursor: string | null }>).flatMap(({ cursor }) => cursor ?? [])
    },
    async store ({ name, owner }, cursors, work) {
      const shards = [...cursors.keys()]
      try {
        await db.query(BEGIN)
        const { rows } = await db.query(LOCK, [name, owner, shards])
        await db.query(BEFORE_WORK)
        await work(db, new Set((rows as Array<{ shard: number }>).map(({ shard }) => shard)))
        await db.query(AFTER_WORK)
        await db.query(STORE, [name, owner, shards, [...cursors.values()]])
        await db.query('COMMIT')
      } catch (error) {
        await db.query('ROLLBACK').catch(() => {}) // the connection may be gone
        throw error
      }
    }
  }
}
