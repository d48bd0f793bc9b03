/**
 * The errors of a SQLite store. They carry advice for the operator, and say whether a retry can
 * help.
 */
import { errorCodeOf, messageOf } from '../../engine/base/thrown.js'
import { StoreError } from '../../engine/errors.js'

/** The advice for a file that cannot be trusted any more. */
export const START_OVER =
  'Move the file and its -wal file aside, and start the node again. It then fetches its ' +
  'shards from the other replicas. With replicas 1, only a backup can restore them'

export const MIGRATE_FIRST =
  'Start a node on this data directory once to migrate it. To make a backup first, stop the ' +
  'old node and copy the directory'

const IN_THE_WAY =
  'the path of its directory is a file. Give the node another data directory, or move that file'
const NO_DIRECTORY =
  'its directory cannot be created. Check the permissions of the parent directory, or give ' +
  'the node another data directory'

/**
 * Advice by error code: SQLite's extended or primary result code, or that of the operating system.
 */
const ADVICE: { readonly [code: string]: string } = {
  SQLITE_BUSY:
    'another process has it open, and a store can belong to only one node. Stop the other ' +
    'process, or give the node another data directory',
  SQLITE_FULL:
    'there is no space left for it. What was stored before is intact, but this node has ' +
    'later writes only in memory. Free or add disk space',
  SQLITE_CORRUPT:
    'the file is damaged. A running node repairs it by itself if the disk has space for a ' +
    `copy. If the node cannot start: ${START_OVER}`,
  SQLITE_NOTADB:
    `this is not a SQLite file, or its header is damaged. Check the path first. ${START_OVER}`,
  SQLITE_READONLY: 'it cannot be written. Check the permissions of the file and of its directory',
  SQLITE_CANTOPEN:
    'it cannot be opened. Check that the path is a file and that this user may read and write it ' +
    'and its directory',
  SQLITE_ERROR: `its tables were not created by Millpond, or are damaged. ${START_OVER}`,
  SQLITE_IOERR_LOCK:
    'it cannot be locked. Check that this user may write the file and its directory, and ' +
    'that the file system supports locks',
  SQLITE_IOERR: 'the disk reported an error. Check the disk and the system log',
  EEXIST: IN_THE_WAY,
  ENOTDIR: IN_THE_WAY,
  EACCES: NO_DIRECTORY,
  EPERM: NO_DIRECTORY,
  EROFS: NO_DIRECTORY,
  ENOSPC: 'there is no space left for its directory. Free or add space'
}
/** Failures that end by themselves, or once there is space. All others need an operator. */
const TRANSIENT = new Set(['SQLITE_BUSY', 'SQLITE_FULL', 'SQLITE_IOERR', 'ENOSPC'])

/**
 * Creates a StoreError that names the operation, the file and the remedy. A cause that is already a
 * StoreError is returned unchanged.
 */
export function storeError (doing: string, path: string, cause: unknown): StoreError {
  if (cause instanceof StoreError) return cause
  const detail = messageOf(cause)
  const advice = ADVICE[codeOf(cause)]
  return new StoreError(
    `cannot ${doing} ${path}: ${advice === undefined ? detail : `${advice} (${detail})`}`,
    cause
  )
}

/**
 * Like storeError, for opening a store and reading its settings and shards. Nothing was changed,
 * and only transient failures are retryable.
 */
export function openingError (doing: string, path: string, cause: unknown): StoreError {
  const { message } = storeError(doing, path, cause)
  return new StoreError(message, cause instanceof StoreError ? cause.cause : cause, {
    changed: 'no',
    retryable: TRANSIENT.has(codeOf(cause))
  })
}

/**
 * Identifies the error by the code of its cause, which unlike a class survives the store thread.
 */
const SCHEMA_1 = 'MILLPOND_SCHEMA_1'

/** Only a node migrates a store of the first release (schema-1/migrate.ts). */
export function schema1Error (path: string): StoreError {
  return new StoreError(
    `cannot open the store ${path}: it has schema version 1. ${MIGRATE_FIRST}`,
    Object.assign(new Error('the store has schema version 1'), { code: SCHEMA_1 }),
    { changed: 'no', retryable: false }
  )
}

export function isSchema1Error (error: unknown): boolean {
  return error instanceof StoreError && errorCodeOf(error.cause) === SCHEMA_1
}

export function closedError (doing: string, path: string): StoreError {
  return new StoreError(`cannot ${doing} the store ${path}: it is closed`, undefined, {
    changed: 'no',
    retryable: false
  })
}

/**
 * The key into ADVICE. An extended code such as SQLITE_IOERR_WRITE is reduced to its primary code,
 * unless it has advice of its own.
 */
function codeOf (cause: unknown): string {
  const code = errorCodeOf(cause)
  return code in ADVICE ? code : /^SQLITE_[A-Z]+/.exec(code)?.[0] ?? code
}
