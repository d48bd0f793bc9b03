/**
 * A PostgreSQL table that is kept equal to a cache, by a DatabaseSink (SPEC P13). Only this file
 * imports pg, and only when a table is opened.
 *
 * Rows travel as one JSON parameter, which PostgreSQL converts to the types of the columns.
 */
import type { Pool, PoolClient } from 'pg'
import { errorCodeOf, messageOf, messageWithCauses } from '../../engine/base/thrown.js'
import { ConfigError, ConnectionError, MillpondError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import { isTemporary } from '../common.js'
import { postgresDatabase, type CursorDatabase } from '../databases/cursor-database.js'
import { DatabaseSink } from '../databases/database-sink.js'
import { jsonFields } from '../files/values.js'
import type { SourceRecord } from '../streams/source.js'
import { checked, loadPeer, PostgresTableOptions } from './config.js'
import { applyOrSplit, refuse, type OnRefused } from './streams.js'

export interface PostgresTable {
  /** Start the Source with `.restore(table.sink.claim)`. */
  readonly sink: DatabaseSink<SourceRecord, unknown>
  /** Pass it to the Source, so that missed deletes are made up for. */
  readonly knownKeys: () => Promise<string[]>
  /** Closes the connections. Call it after the pipeline has ended. */
  close(): Promise<void>
}

/** SQLSTATE classes that a row causes: bad data, a violated constraint, an exceeded limit. */
const REFUSED_ROW = /^(?:22|23|54)...$/

const COLUMNS = `SELECT attrelid::text AS id, attname AS name, atttypid::regtype::text AS type
  FROM pg_attribute WHERE attrelid = to_regclass($1) AND attnum > 0 AND NOT attisdropped`

/**
 * Connects, and checks the table. Without `columns`, a table that does not exist is created.
 * @param name names the cursors of the table, and is the same in all members of a consumer group
 * @throws ConfigError, ConnectionError
 */
export async function openPostgresTable (
  name: string,
  options: PostgresTableOptions,
  onRefused?: OnRefused
): Promise<PostgresTable> {
  const { url, schema, table: tableName, key = 'key', columns } = checked(
    PostgresTableOptions,
    options
  )
  const { default: pg } = await loadPeer('pg', import('pg'))
  const quoted = (identifier: string): string => pg.escapeIdentifier(identifier)
  const table = [schema ?? [], tableName].flat().map(quoted).join('.')
  const fieldOf = Array.isArray(columns)
    ? columns.map(it => [it, it] as const)
    : columns && Object.entries(columns)
  const others = fieldOf?.map(([column]) => column) ?? ['fields']
  if (others.length === 0 || new Set([key, ...others]).size <= others.length) {
    throw new ConfigError(`columns must name at least one column, each once, and not ${key}`)
  }
  const list = [key, ...others].map(quoted).join(', ')
  const upsert = `INSERT INTO ${table} (${list})
    SELECT ${list} FROM jsonb_populate_recordset(NULL::${table}, $1) ON CONFLICT (${quoted(key)})
    DO UPDATE SET ${others.map(quoted).map(it => `${it} = excluded.${it}`).join(', ')}`
  const remove = `DELETE FROM ${table} WHERE ${quoted(key)} = ANY($1::text[])`

  const pool = new pg.Pool({
    connectionString: url,
    connectionTimeoutMillis: intervals.bridgeRequestMs,
    keepAlive: true
  })
  const database = postgresDatabase<PoolClient>(pool)
  let types: ReadonlyMap<string, string>
  let cursorName: string
  try {
    const create = `CREATE TABLE IF NOT EXISTS ${table}
      (${quoted(key)} text PRIMARY KEY, fields jsonb NOT NULL)`
    const found = await columnsOf(pool, table, columns === undefined ? create : undefined)
    types = new Map(found.map(it => [it.name, it.type]))
    assertColumns(table, types, key, others)
    await pool.query(upsert, ['[]']) // fails without a unique key, or without the permission
    // With its id in the name, a table that was dropped and created again is filled again.
    cursorName = `${name} ${found[0]?.id}`
    await assertOwnRows(pool, database, table, cursorName)
  } catch (error) {
    await pool.end()
    throw errorOf(error, table)
  }

  const rowOf = ({ key: value, fields }: SourceRecord): object => {
    const json = jsonFields(fields)
    const cells = fieldOf?.map(([column, field]) => {
      if (!Object.hasOwn(fields, field)) return [column, null] as const
      const cell = fields[field]
      const isBinary = cell instanceof Uint8Array && types.get(column) === 'bytea'
      return [column, isBinary ? `\\x${Buffer.from(cell).toString('hex')}` : json[field]] as const
    })
    return { ...cells ? Object.fromEntries(cells) : { fields: json }, [key]: value }
  }

  const apply = async (db: PoolClient, records: readonly SourceRecord[]) => {
    const { gone = [], kept = [] } = Object.groupBy(records, it => it.deleted ? 'gone' : 'kept')
    let reason: string | undefined
    await db.query('SAVEPOINT millpond_rows')
    try {
      if (gone.length > 0) await db.query(remove, [gone.map(it => it.key)])
      if (kept.length > 0) await db.query(upsert, [JSON.stringify(kept.map(rowOf))])
    } catch (error) {
      if (!REFUSED_ROW.test(errorCodeOf(error))) throw errorOf(error, table)
      reason = messageOf(error)
      await db.query('ROLLBACK TO millpond_rows')
    }
    await db.query('RELEASE millpond_rows')
    return reason
  }

  const sink = new DatabaseSink<SourceRecord, unknown>(database, {
    name: cursorName,
    async write (records, db) {
      const refused = await applyOrSplit(records, some => apply(db as PoolClient, some))
      for (const [record, reason] of refused) {
        await refuse(onRefused, record, `the table ${table}`, reason)
      }
    }
  })
  return {
    sink,
    async knownKeys () {
      const text = `SELECT ${quoted(key)} FROM ${table}`
      const { rows } = await pool.query<[string]>({ text, rowMode: 'array' })
        .catch((error: unknown) => Promise.reject(errorOf(error, table)))
      return rows.flat()
    },
    close: () => pool.end()
  }
}

function errorOf (error: unknown, table: string): Error {
  if (error instanceof MillpondError) return error
  const message = `the PostgreSQL table ${table}: ${messageWithCauses(error)}`
  // The errors of pg for a broken connection have no SQLSTATE.
  const isOfServer = error instanceof Error && 'severity' in error
  return isOfServer && !isTemporary(error)
    ? new ConfigError(message, error)
    : new ConnectionError(message, error)
}

async function columnsOf (pool: Pool, table: string, create: string | undefined) {
  const read = async () =>
    (await pool.query<Record<'id' | 'name' | 'type', string>>(COLUMNS, [table])).rows
  const found = await read()
  if (found.length > 0 || create === undefined) return found
  // Without the lock, one of two processes that create the table at once would fail.
  await pool.query(`SELECT pg_advisory_xact_lock(hashtext('millpond_table')); ${create}`)
  return await read()
}

function assertColumns (
  table: string,
  types: ReadonlyMap<string, string>,
  key: string,
  others: readonly string[]
): void {
  if (types.size === 0) {
    throw new ConfigError(`the table ${table} does not exist. Create it, or leave out columns`)
  }
  const missing = [key, ...others].find(column => !types.has(column))
  if (missing !== undefined) {
    const names = [...types.keys()].join(', ')
    throw new ConfigError(`the table ${table} has no column ${missing}; it has ${names}`)
  }
  // In a column of numbers, the keys 7 and 007 would be one row.
  if (['text', 'character varying'].includes(types.get(key) ?? '')) return
  throw new ConfigError(`the key column ${key} of ${table} must have the type text or varchar`)
}

/** A row that the bridge has not written would stay for ever, or be deleted by surprise. */
async function assertOwnRows (
  pool: Pool,
  database: CursorDatabase<unknown>,
  table: string,
  name: string
): Promise<void> {
  if ((await pool.query(`SELECT FROM ${table} LIMIT 1`)).rows.length === 0) return
  await database.claim({ name, owner: '' }, []) // creates the table of cursors
  const { rows } = await pool.query('SELECT FROM millpond_cursors WHERE name = $1 LIMIT 1', [name])
  if (rows.length > 0) return
  throw new ConfigError(
    `the table ${table} has rows that this bridge has not written. Empty it, or name another one`
  )
}
