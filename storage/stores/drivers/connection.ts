/**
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
export interface SqlTransaction<Values extends unknown[], Result> {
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

export interface SqliteDriver {
  readonly name: 'better-sqlite3' | 'node:sqlite'
  connect(path: string, options?: SqlOpening): SqlConnection
}

/** Creates an error in the form that both drivers throw. */
export function sqliteError (message: string, code: string): Error {
  return Object.assign(new Error(message), { name: 'SqliteError', code })
}
