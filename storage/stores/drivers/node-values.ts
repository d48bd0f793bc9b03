/** The values and errors of node:sqlite in the forms of connection.ts. */
import type { SQLInputValue } from 'node:sqlite'
import { sqliteError } from './connection.js'

/** Integers are read as bigints: as a number, one that damage has made huge would throw. */
export function fromNodeValue (value: unknown): unknown {
  if (typeof value === 'bigint') return Number(value)
  return value instanceof Uint8Array
    ? Buffer.from(value.buffer, value.byteOffset, value.length)
    : value
}

/** Node binds bytes that have no memory behind them as NULL. */
const NO_BYTES = new Uint8Array(new ArrayBuffer(1), 0, 0)

export function toNodeValue (value: unknown): SQLInputValue {
  if (value instanceof Uint8Array && value.length === 0) return NO_BYTES
  return (value ?? null) as SQLInputValue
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
