/**
 * The SQLite driver: better-sqlite3 if it loads, and otherwise node:sqlite (SPEC U1).
 *
 * No store option selects the driver, so that one file never meets both in one process. Two copies
 * of SQLite in one process do not see each other's locks.
 */
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import process from 'node:process'
import type { DatabaseSync, SQLInputValue, StatementSync } from 'node:sqlite'
import type BetterSqlite from 'better-sqlite3'

/* better-sqlite3 as the driver. The package is optional, so it is loaded only when asked for. */

/** @throws if the package is missing, or has no binary for this platform */
function loadBetterSqlite (): SqliteDriver {
  const Database = createRequire(import.meta.url)('better-sqlite3') as typeof BetterSqlite
  new Database(':memory:').close() // only the first connection loads the binary
  return {
    name: 'better-sqlite3',
    connect: (path, { lockWaitMs = 0, mustExist = false, isUnsafe = false } = {}) =>
      new Database(path, { timeout: lockWaitMs, fileMustExist: mustExist })
        .unsafeMode(isUnsafe)
  }
}

/*
 * The interface that the store needs from a driver. It is a subset of the API of better-sqlite3,
 * and is emulated on node:sqlite. So there is one store implementation and one file format.
 *
 *   values   an integer is read as a number, rounded beyond 2^53; a blob as a Buffer of its own
 *   errors   have SQLite's result code as their `code`, such as SQLITE_BUSY or SQLITE_IOERR_WRITE
 */

export interface SqlStatement<Values extends unknown[] = unknown[], Row = unknown> {
  run(...values: Values): { readonly changes: number }
  /** @returns undefined if there is no row */
  get(...values: Values): Row | undefined
  all(...values: Values): Row[]
  iterate(...values: Values): IterableIterator<Row>
  /** Makes the statement return only the first column of each row. */
  pluck(): this
  /** Makes the statement return rows as arrays. Column names must be distinct and not numeric. */
  raw(): this
}

/** Runs its work atomically. Within another transaction it is a savepoint. */
interface SqlTransaction<Values extends unknown[], Result> {
  (...values: Values): Result
  /** Takes the lock of the file first. */
  exclusive(...values: Values): Result
}

export interface SqlConnection {
  readonly open: boolean
  prepare<Values extends unknown[] = unknown[], Row = unknown>(
    sql: string
  ): SqlStatement<Values, Row>
  exec(sql: string): unknown
  /** @returns the result rows, or with `simple` the first value of the first row */
  pragma(text: string, options?: { readonly simple: boolean }): unknown
  transaction<Values extends unknown[], Result>(
    work: (...values: Values) => Result
  ): SqlTransaction<Values, Result>
  function(
    name: string,
    options: { readonly deterministic: boolean },
    run: (...values: never[]) => unknown
  ): unknown
  /** A second call does nothing. */
  close(): unknown
}

export interface SqlOpening {
  /**
   * How long a statement waits for the lock of another connection, in milliseconds. Its thread is
   * blocked meanwhile. Default: 0, which fails at once with SQLITE_BUSY.
   */
  readonly lockWaitMs?: number
  /** Whether a missing file is an error. Default: it is created. */
  readonly mustExist?: boolean
  /** Whether `PRAGMA writable_schema` has an effect. Default: false. */
  readonly isUnsafe?: boolean
}

interface SqliteDriver {
  readonly name: 'better-sqlite3' | 'node:sqlite'
  connect(path: string, options?: SqlOpening): SqlConnection
}

/** Creates an error in the form that both drivers throw. */
export function sqliteError (message: string, code: string): Error {
  return Object.assign(new Error(message), { name: 'SqliteError', code })
}

/* Converts the values and errors of node:sqlite to those of the driver interface. */

/** Integers are read as bigints, because reading a huge, corrupt one as a number would throw. */
function fromNodeValue (value: unknown): unknown {
  if (typeof value === 'bigint') return Number(value)
  return value instanceof Uint8Array
    ? Buffer.from(value.buffer, value.byteOffset, value.length)
    : value
}

/** Node binds an empty array without backing memory as NULL. */
const NO_BYTES = new Uint8Array(new ArrayBuffer(1), 0, 0)

function toNodeValue (value: unknown): SQLInputValue {
  if (value instanceof Uint8Array && value.length === 0) return NO_BYTES
  return (value ?? null) as SQLInputValue
}

/** SQLite's primary result codes in numeric order, from 1 (https://sqlite.org/rescode.html). */
const PRIMARY_CODES = ['ERROR', 'INTERNAL', 'PERM', 'ABORT', 'BUSY', 'LOCKED', 'NOMEM', 'READONLY',
  'INTERRUPT', 'IOERR', 'CORRUPT', 'NOTFOUND', 'FULL', 'CANTOPEN', 'PROTOCOL', 'EMPTY', 'SCHEMA',
  'TOOBIG', 'CONSTRAINT', 'MISMATCH', 'MISUSE', 'NOLFS', 'AUTH', 'FORMAT', 'RANGE', 'NOTADB']
/** The extended codes that the store handles differently from their primary codes. */
const EXTENDED_CODES: ReadonlyMap<number, string> = new Map([
  [522, 'IOERR_SHORT_READ'],
  [778, 'IOERR_WRITE'],
  [3850, 'IOERR_LOCK']
])

/** Node gives all SQLite errors the same `code`, and has the result code only as a number. */
function withSqliteCodes<T> (work: () => T): T {
  try {
    return work()
  } catch (error) {
    const { errcode, message } = error as Error & { readonly errcode?: number }
    if (errcode === undefined) throw error
    const name = EXTENDED_CODES.get(errcode) ?? PRIMARY_CODES[(errcode & 0xff) - 1] ?? 'UNKNOWN'
    throw sqliteError(message, `SQLITE_${name}`)
  }
}

/* node:sqlite as the driver, for installations without better-sqlite3 (SPEC U1). */

function loadNodeSqlite (): SqliteDriver {
  const { DatabaseSync: Database } = process.getBuiltinModule('node:sqlite')
  return {
    name: 'node:sqlite',
    connect: (path, options = {}) => new NodeConnection(Database, path, options)
  }
}

class NodeConnection implements SqlConnection {
  readonly #db: DatabaseSync
  /** The nesting depth of open transactions. */
  #depth = 0
  open = true

  constructor (Database: typeof DatabaseSync, path: string, options: SqlOpening) {
    const { lockWaitMs = 0, mustExist = false, isUnsafe = false } = options
    if (mustExist && !existsSync(path)) {
      throw sqliteError('unable to open database file', 'SQLITE_CANTOPEN')
    }
    this.#db = withSqliteCodes(() => new Database(path, { defensive: !isUnsafe }))
    this.exec(`PRAGMA busy_timeout = ${lockWaitMs}`)
  }

  prepare<Values extends unknown[], Row> (sql: string): SqlStatement<Values, Row> {
    return new NodeStatement(withSqliteCodes(() => this.#db.prepare(sql)))
  }

  exec (sql: string): void {
    withSqliteCodes(() => this.#db.exec(sql))
  }

  pragma (text: string, options?: { readonly simple: boolean }): unknown {
    const statement = this.prepare(`PRAGMA ${text}`)
    return options?.simple === true ? statement.pluck().all()[0] : statement.all()
  }

  transaction<Values extends unknown[], Result> (
    work: (...values: Values) => Result
  ): SqlTransaction<Values, Result> {
    const begunBy = (begin: string) => (...values: Values): Result =>
      this.#atomically(begin, () => work(...values))
    return Object.assign(begunBy('BEGIN'), { exclusive: begunBy('BEGIN EXCLUSIVE') })
  }

  #atomically<Result> (begin: string, work: () => Result): Result {
    const isInner = this.#depth > 0
    this.exec(isInner ? 'SAVEPOINT part' : begin)
    this.#depth++
    try {
      const result = work()
      this.exec(isInner ? 'RELEASE part' : 'COMMIT')
      return result
    } catch (error) {
      // A full disk has ended the transaction already.
      if (this.#db.isTransaction) this.exec(isInner ? 'ROLLBACK TO part; RELEASE part' : 'ROLLBACK')
      throw error
    } finally {
      this.#depth--
    }
  }

  function (
    name: string,
    options: { readonly deterministic: boolean },
    run: (...values: never[]) => unknown
  ): void {
    this.#db.function(
      name,
      { ...options, useBigIntArguments: true, varargs: true },
      (...values) => toNodeValue(run(...values.map(fromNodeValue) as never[]))
    )
  }

  close (): void {
    if (!this.open) return
    this.open = false
    withSqliteCodes(() => this.#db.close())
  }
}

class NodeStatement<Values extends unknown[], Row> implements SqlStatement<Values, Row> {
  readonly #statement: StatementSync
  #form: 'named' | 'first' | 'list' = 'named'

  constructor (statement: StatementSync) {
    this.#statement = statement
    statement.setReadBigInts(true)
  }

  pluck (): this {
    this.#form = 'first'
    return this
  }

  raw (): this {
    this.#form = 'list'
    return this
  }

  run (...values: Values): { readonly changes: number } {
    const { changes } = withSqliteCodes(() => this.#statement.run(...values.map(toNodeValue)))
    return { changes: Number(changes) }
  }

  get (...values: Values): Row | undefined {
    const row = withSqliteCodes(() => this.#statement.get(...values.map(toNodeValue)))
    return row && this.#rowOf(row)
  }

  all (...values: Values): Row[] {
    return withSqliteCodes(() => this.#statement.all(...values.map(toNodeValue)))
      .map(row => this.#rowOf(row))
  }

  *iterate (...values: Values): IterableIterator<Row> {
    const rows = withSqliteCodes(() => this.#statement.iterate(...values.map(toNodeValue)))
    try {
      for (;;) {
        const next = withSqliteCodes(() => rows.next())
        if (next.done === true) return
        yield this.#rowOf(next.value)
      }
    } finally {
      rows.return?.() // also after an error, or the next call would throw that error again
    }
  }

  #rowOf (row: Record<string, unknown>): Row {
    if (this.#form === 'named') {
      const entries = Object.entries(row).map(([name, value]) => [name, fromNodeValue(value)])
      return Object.fromEntries(entries) as Row
    }
    const values = Object.values(row).map(fromNodeValue)
    return (this.#form === 'first' ? values[0] : values) as Row
  }
}

let chosen: SqliteDriver | undefined

export function sqliteDriver (): SqliteDriver {
  return chosen ??= chooseDriver()
}

/** The name of the SQLite driver that this process uses. */
export function sqliteDriverName (): SqliteDriver['name'] {
  return sqliteDriver().name
}

function chooseDriver (): SqliteDriver {
  try {
    return loadBetterSqlite()
  } catch {
    return loadNodeSqlite()
  }
}
