/** PostgreSQL. Rows are locked in shard order, so that `claim` and `store` cannot deadlock. */
import { messageOf, messageWithCauses } from '../../engine/base/thrown.js'
import { assertMethods } from '../../engine/checks/has-calls.js'
import { ConnectionError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import { AFTER_WORK, BEFORE_WORK, CURSOR_TABLE, cursorsIn,
  type CursorDatabase } from './database.js'

/** A PostgreSQL connection, such as a Client of `pg`. */
export interface PostgresConnection {
  query(sql: string, values?: unknown[]): Promise<{ rows: unknown[] }>
}

interface ErrorEmitter {
  on(event: 'error', listener: () => void): unknown
  off(event: 'error', listener: () => void): unknown
}

/** A pool of PostgreSQL connections, such as a Pool of `pg`. */
export interface PostgresPool<C extends PostgresConnection = PostgresConnection>
  extends ErrorEmitter
{
  readonly totalCount: number
  connect(): Promise<C & ErrorEmitter & { release(destroy?: boolean): void }>
}

/** Runs the work on one connection. The work calls `onLost` if it finds that connection broken. */
type WithConnection<C> = <T>(work: (db: C, onLost: () => void) => Promise<T>) => Promise<T>

/** Errors of pg for a connection that broke or timed out while it was made. They have no code. */
const NOT_CONNECTED = /^Connection terminated|^timeout (?:expired|exceeded)/

/** The lock is needed because two processes that create the table at once would fail. */
const CREATE = `SELECT pg_advisory_xact_lock(hashtext('millpond_cursors')); ${CURSOR_TABLE}`
const HAS_TABLE = "SELECT FROM pg_class WHERE oid = to_regclass('millpond_cursors')"
/** Without the timeout, a stalled process would keep its locks and block the next owner. */
const BEGIN =
  `BEGIN; SET LOCAL idle_in_transaction_session_timeout = ${intervals.idleTransactionMs}`
const POSTGRES_CLAIM = `INSERT INTO millpond_cursors (name, owner, shard)
  SELECT $1, $2, shard FROM unnest($3::int[]) AS shard ORDER BY shard
  ON CONFLICT (name, shard) DO UPDATE SET owner = excluded.owner RETURNING cursor`
const LOCK = `SELECT shard, cursor FROM millpond_cursors
  WHERE name = $1 AND owner = $2 AND shard = ANY($3::int[]) ORDER BY shard FOR UPDATE`
const POSTGRES_STORE = `UPDATE millpond_cursors AS own SET cursor = given.cursor
  FROM unnest($3::int[], $4::text[]) AS given (shard, cursor)
  WHERE name = $1 AND owner = $2 AND own.shard = given.shard`

/**
 * Adapts PostgreSQL for a DatabaseSink. With a Pool, each transaction takes a connection, so the
 * sink survives a restart of the server. A single Client cannot reconnect, so the sink fails with
 * it, and it must not be shared with another sink.
 * @throws TypeError
 */
export function postgresDatabase<C extends PostgresConnection = PostgresConnection> (
  pool: PostgresPool<C>
): CursorDatabase<C>
export function postgresDatabase<C extends PostgresConnection> (client: C): CursorDatabase<C>
export function postgresDatabase<C extends PostgresConnection> (
  given: PostgresPool<C> | C
): CursorDatabase<C> {
  assertMethods('the PostgreSQL pool or client', given, ['query'])
  const withConnection: WithConnection<C> = 'totalCount' in given
    ? connectionsOf(given)
    : work => work(given, ignore)
  return {
    claim: ({ name, owner }, shards) =>
      withConnection(async db => {
        if ((await db.query(HAS_TABLE)).rows.length === 0) await db.query(CREATE)
        const { rows } = await db.query(POSTGRES_CLAIM, [name, owner, shards])
        return (rows as Array<{ cursor: string | null }>).flatMap(({ cursor }) => cursor ?? [])
      }),
    store: ({ name, owner }, cursors, work) =>
      withConnection(async (db, onLost) => {
        const shards = [...cursors.keys()]
        try {
          await db.query(BEGIN)
          const stored = cursorsIn((await db.query(LOCK, [name, owner, shards])).rows)
          await db.query(BEFORE_WORK)
          await work(db, new Set(stored.keys()), stored)
          await db.query(AFTER_WORK)
          await db.query(POSTGRES_STORE, [name, owner, shards, [...cursors.values()]])
          await db.query('COMMIT')
        } catch (error) {
          await db.query('ROLLBACK').catch(onLost)
          throw error
        }
      })
  }
}

function ignore (): void {}

function connectionsOf<C extends PostgresConnection> (pool: PostgresPool<C>): WithConnection<C> {
  // The pool drops an idle connection that breaks. Its event would end the process if nothing
  // listened. One listener serves all sinks of the pool.
  pool.off('error', ignore)
  pool.on('error', ignore)
  return async work => {
    const db = await pool.connect().catch((error: unknown) => {
      throw NOT_CONNECTED.test(messageOf(error)) ? connectionLost(error) : error
    })
    const state = { isLost: false, hasFailed: false }
    const onLost = (): void => void (state.isLost = true)
    db.on('error', onLost)
    try {
      return await work(db, onLost)
    } catch (error) {
      state.hasFailed = true
      throw state.isLost ? connectionLost(error) : error
    } finally {
      // After a failover, a connection that still works may lead to a server that is read-only.
      db.release(state.hasFailed)
      db.off('error', onLost)
    }
  }
}

function connectionLost (cause: unknown): ConnectionError {
  return new ConnectionError(
    `lost the connection to PostgreSQL: ${messageWithCauses(cause)}`,
    cause
  )
}
