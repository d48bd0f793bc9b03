/** node:sqlite as the driver, for installations without better-sqlite3 (SPEC U1). */
import { existsSync } from 'node:fs'
import process from 'node:process'
import type { DatabaseSync, StatementSync } from 'node:sqlite'
import { sqliteError, type SqlConnection, type SqliteDriver, type SqlOpening, type SqlStatement,
  type SqlTransaction } from './connection.js'
import { fromNodeValue, toNodeValue, withSqliteCodes } from './node-values.js'

export function loadNodeSqlite (): SqliteDriver {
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
