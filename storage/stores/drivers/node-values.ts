/** Converts the values and errors of node:sqlite to those of the driver interface. */
import type { SQLInputValue } from 'node:sqlite'
import { sqliteError } from './connection.js'

/** Integers are read as bigints, because reading a huge, corrupt one as a number would throw. */
export function fromNodeValue (value: unknown): unknown {
  if (typeof value === 'bigint') return Number(value)
  return value instanceof Uint8Array
    ? Buffer.from(value.buffer, value.byteOffset, value.length)
    : value
}

/** Node binds an empty array without backing memory as NULL. */
const NO_BYTES = new Uint8Array(new ArrayBuffer(1), 0, 0)

export function toNodeValue (value: unknown): SQLInputValue {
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
