/**
 * The module node:sqlite as Node 22.13 has it, and its values and errors in the forms of
 * connection.ts. The types are written here because those of Node 20 do not know the module.
 */
import process from 'node:process'
import { sqliteError } from './connection.js'

export type NodeRow = Record<string, unknown>

export interface NodeStatement {
  run(...values: unknown[]): { readonly changes: number | bigint }
  get(...values: unknown[]): NodeRow | undefined
  all(...values: unknown[]): NodeRow[]
  iterate(...values: unknown[]): Iterator<NodeRow>
  setReadBigInts(isOn: boolean): void
}

export interface NodeDatabase {
  prepare(sql: string): NodeStatement
  exec(sql: string): void
  function(name: string, options: object, run: (...values: unknown[]) => unknown): void
  close(): void
}

export type OpenNodeDatabase = new(path: string, options: object) => NodeDatabase

/** @returns undefined before Node 22.13, also where a flag gives a part of the module */
export function nodeDatabaseClass (): OpenNodeDatabase | undefined {
  const module = process.getBuiltinModule('node:sqlite') as
    | { readonly DatabaseSync: OpenNodeDatabase }
    | undefined
  const Database = module?.DatabaseSync
  return Database !== undefined && 'function' in Database.prototype ? Database : undefined
}

/** Integers are read as bigints: as a number, one that damage has made huge would throw. */
export function fromNodeValue (value: unknown): unknown {
  if (typeof value === 'bigint') return Number(value)
  return value instanceof Uint8Array
    ? Buffer.from(value.buffer, value.byteOffset, value.length)
    : value
}

/** Node binds bytes that have no memory behind them as NULL. */
const NO_BYTES = new Uint8Array(new ArrayBuffer(1), 0, 0)

export function toNodeValue (value: unknown): unknown {
  if (value instanceof Uint8Array && value.length === 0) return NO_BYTES
  return value ?? null
}

/** By number, from 1 (https://sqlite.org/rescode.html). */
const PRIMARY_CODES = ['ERROR', 'INTERNAL', 'PERM', 'ABORT', 'BUSY', 'LOCKED', 'NOMEM', 'READONLY',
  'INTERRUPT', 'IOERR', 'CORRUPT', 'NOTFOUND', 'FULL', 'CANTOPEN', 'PROTOCOL', 'EMPTY', 'SCHEMA',
  'TOOBIG', 'CONSTRAINT', 'MISMATCH', 'MISUSE', 'NOLFS', 'AUTH', 'FORMAT', 'RANGE', 'NOTADB']
/** Those that the store tells from their primary codes. */
const EXTENDED_CODES: ReadonlyMap<number, string> = new Map([
  [522, 'IOERR_SHORT_READ'],
  [778, 'IOERR_WRITE'],
  [3850, 'IOERR_LOCK']
])

/** Node gives all errors of SQLite one `code`, and the result as a number. */
export function withSqliteCodes<T> (work: () => T): T {
  try {
    return work()
  } catch (error) {
    const { errcode, message } = error as Error & { readonly errcode?: number }
    if (errcode === undefined) throw error
    const name = EXTENDED_CODES.get(errcode) ?? PRIMARY_CODES[(errcode & 0xff) - 1] ?? 'UNKNOWN'
    throw sqliteError(message, `SQLITE_${name}`)
  }
}
