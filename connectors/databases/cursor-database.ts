/**
 * The database port of a DatabaseSink (SPEC P7), and its adapters for PostgreSQL and SQLite. The
 * database keeps one row for each pipeline name and shard, with a cursor and the owner that may
 * advance it. A sink makes one call at a time. No driver is imported, because the program supplies
 * the connection.
 */
import { messageOf, messageWithCauses } from '../../engine/base/thrown.js'
import { assertMethods } from '../../engine/checks/arguments.js'
import { ConnectionError } from '../../engine/errors.js'

export interface CursorOwner {
  /** The name of the pipeline. */
  readonly name: string
  /** Identifies one process of the pipeline. */
  readonly owner: string
}

/** The cursor of each shard. Null for a shard that is claimed but has no cursor yet. */
export type StoredCursors = ReadonlyMap<number, string | null>

/**
 * A database that stores cursors in the same transaction as your writes.
 * @template Tx the transaction handle that your `write` receives
 */
export interface CursorDatabase<Tx> {
  /**
   * Assigns these shards to the owner. It waits for a running transaction of an earlier owner.
   * @returns their stored cursors
   */
  claim(by: CursorOwner, shards: readonly number[]): Promise<string[]>
  /**
   * In one transaction, calls the work with those shards of `cursors` that the owner still has, and
   * stores their cursors. If anything throws, nothing is stored. The sink retries an error whose
   * `retryable` is true.
   *
   * A commit may succeed although its reply is lost. So also pass `stored` to the work: the cursors
   * that the owned shards have in the database. Without it, the sink does not retry a failure that
   * happens after the work.
   */
  store(
    by: CursorOwner,
    cursors: ReadonlyMap<number, string>,
    work: (tx: Tx, owned: ReadonlySet<number>, stored?: StoredCursors) => Promise<void>
  ): Promise<void>
}

/** The cursor table of both built-in adapters. */
const CURSOR_TABLE = `CREATE TABLE IF NOT EXISTS millpond_cursors (
  name text NOT NULL, shard integer NOT NULL, owner text NOT NULL, cursor text,
  PRIMARY KEY (name, shard))`

/**
 * The statements around the work. The second fails if the work has ended the transaction, and in
 * PostgreSQL also if the work has swallowed the failure of a statement. A commit would raise no
 * error in these cases.
 */
export const [BEFORE_WORK, AFTER_WORK] = ['SAVEPOINT millpond_write', 'RELEASE millpond_write']

/** @param rows the columns `shard` and `cursor` of the cursor table */
function cursorsIn (rows: readonly unknown[]): StoredCursors {
  const typed = rows as ReadonlyArray<{ shard: number | bigint, cursor: string | null }>
  return new Map(typed.map(({ shard, cursor }) => [Number(shard), cursor]))
}

/* PostgreSQL. Rows are locked in shard order, so that `claim` and `store` cannot deadlock. */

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
/** PostgreSQL ends the transaction of a database sink that has sent nothing for this long. */
const IDLE_TRANSACTION_MS = 30_000

/** Without the timeout, a stalled process would keep its locks and block the next owner. */
const BEGIN = `BEGIN; SET LOCAL idle_in_transaction_session_timeout = ${IDLE_TRANSACTION_MS}`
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

/* SQLite. */

/** A SQLite connection, such as a Database of better-sqlite3. */
export interface SqliteConnection {
  exec(sql: string): unknown
  prepare(sql: string): { all(...values: unknown[]): unknown[] }
}

const SQLITE_CLAIM = `INSERT INTO millpond_cursors (name, owner, shard)
  SELECT ?, ?, value FROM json_each(?) WHERE true
  ON CONFLICT (name, shard) DO UPDATE SET owner = excluded.owner RETURNING cursor`
const SQLITE_OWNED = `SELECT shard, cursor FROM millpond_cursors
  WHERE name = ? AND owner = ? AND shard IN (SELECT value FROM json_each(?))`
/** Updates one shard. In a join with a list, SQLite would scan the list for each row. */
const SQLITE_STORE = `UPDATE millpond_cursors SET cursor = ?
  WHERE name = ? AND owner = ? AND shard = ? RETURNING shard`

/**
 * Adapts SQLite for a DatabaseSink. Give each sink its own connection. With two sinks in one
 * process, `write` must be synchronous, or the second would block the event loop while the first
 * holds the lock.
 * @throws TypeError
 */
export function sqliteDatabase<C extends SqliteConnection> (db: C): CursorDatabase<C> {
  assertMethods('the SQLite database', db, ['exec', 'prepare'])
  return {
    async claim ({ name, owner }, shards) {
      db.exec(CURSOR_TABLE)
      const rows = db.prepare(SQLITE_CLAIM).all(name, owner, JSON.stringify(shards))
      return (rows as Array<{ cursor: string | null }>).flatMap(({ cursor }) => cursor ?? [])
    },
    async store ({ name, owner }, cursors, work) {
      db.exec('BEGIN IMMEDIATE')
      try {
        const rows = db.prepare(SQLITE_OWNED).all(name, owner, JSON.stringify([...cursors.keys()]))
        const stored = cursorsIn(rows)
        db.exec(BEFORE_WORK)
        await work(db, new Set(stored.keys()), stored)
        db.exec(AFTER_WORK)
        const store = db.prepare(SQLITE_STORE)
        for (const [shard, cursor] of cursors) store.all(cursor, name, owner, shard)
        db.exec('COMMIT')
      } catch (error) {
        rollBack(db)
        throw error
      }
    }
  }
}

function rollBack (db: SqliteConnection): void {
  try {
    db.exec('ROLLBACK')
  } catch {
    // some errors have ended the transaction already
  }
}
