/**
 * Opens a store for the `store` commands. Unlike a node they make, repair and migrate nothing, and
 * leave tables alone that they do not know. So they have statements of their own.
 */
import { accessSync, chmodSync, constants, existsSync, mkdtempSync, rmSync,
  statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { errorCodeOf, messageOf } from '../../../engine/base/thrown.js'
import { StoreError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import { STORE_FOLDER_MODE } from '../files/modes.js'
import { MIGRATE_FIRST } from '../sqlite-errors.js'
import { assertNoLink, connectTo, type SqliteFile } from '../sqlite-file.js'
import { APPLICATION_ID, SCHEMA_VERSION } from '../sqlite-schema.js'
import { copyStoreFiles, type BeginStep } from './copy-files.js'

export type ToolFile = Pick<SqliteFile, 'db' | 'path'>

/** From this version on, the tables that the commands read are the same. */
const OLDEST_VERSION = 9

/** Damage that keeps a file from being opened. */
class NoStoreError extends Error {}

export function isDamageError (error: unknown): boolean {
  return error instanceof NoStoreError ||
    /^SQLITE_(?:CORRUPT|NOTADB|ERROR|TOOBIG|IOERR_SHORT_READ)/.test(errorCodeOf(error))
}

export function pragmaNumber (db: ToolFile['db'], name: string): number {
  return Number(db.pragma(name, { simple: true }))
}

/** SQLite would remove the log of a missing or empty file. */
export function assertStoreIsThere (path: string): void {
  assertNoLink(path)
  const bytes = statSync(path, { throwIfNoEntry: false })?.size ?? 0
  if (bytes <= 1) throw new NoStoreError('the file is missing or empty')
}

/** Holds the lock of the file during `work`. The log is checkpointed at the end. */
export function withLockedStore<T> (path: string, work: (file: ToolFile) => T): T {
  assertStoreIsThere(path)
  const db = connectTo(path)
  try {
    db.pragma('locking_mode = EXCLUSIVE')
    if (pragmaNumber(db, 'application_id') !== APPLICATION_ID) {
      throw new Error('it is a SQLite file of another program. Name a store with --cache')
    }
    const version = pragmaNumber(db, 'user_version')
    if (version === 1) {
      throw new Error(`it has schema version 1. ${MIGRATE_FIRST}`)
    }
    if (version < OLDEST_VERSION || version > SCHEMA_VERSION) {
      throw new Error(`it has schema version ${version}. Run the version of Millpond that wrote it`)
    }
    return work({ db, path })
  } finally {
    db.close()
  }
}

/**
 * Reads a store without changing any byte of it. A store with a log is read from a temporary copy,
 * because its node may be running, and otherwise closing it would checkpoint that log.
 */
export function withUnchangedStore<T> (
  path: string,
  limits: Limits,
  read: (file: ToolFile) => T,
  begin?: BeginStep
): T {
  assertStoreIsThere(path)
  if (!existsSync(`${path}-wal`) && canBeLocked(path)) return withLockedStore(path, read)
  return withScratchFolder(join(tmpdir(), 'millpond-store-'), folder => {
    const copy = join(folder, 'copy')
    copyStoreFiles(path, copy, limits, undefined, begin)
    return withLockedStore(copy, read)
  })
}

function canBeLocked (path: string): boolean {
  try {
    for (const each of [path, dirname(path)]) accessSync(each, constants.W_OK)
    return true
  } catch {
    return false
  }
}

export function withScratchFolder<T> (prefix: string, work: (folder: string) => T): T {
  const folder = mkdtempSync(prefix)
  try {
    chmodSync(folder, STORE_FOLDER_MODE)
    return work(folder)
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

/**
 * Adds advice for a user of the commands. That of sqlite-errors.ts is for a node.
 * @throws StoreError
 */
export function withAdvice<T> (doing: string, work: () => T): T {
  try {
    return work()
  } catch (cause) {
    if (cause instanceof StoreError) throw cause
    throw new StoreError(`cannot ${doing}: ${messageOf(cause)}${adviceOn(cause)}`, cause)
  }
}

function adviceOn (cause: unknown): string {
  const code = errorCodeOf(cause)
  if (isDamageError(cause)) return '. It is damaged. Run millpond store verify for details'
  if (code === 'SQLITE_BUSY') return '. Another process has it open. Stop its node first'
  if (/^(?:SQLITE_FULL|SQLITE_IOERR_WRITE|ENOSPC|EDQUOT)$/.test(code)) {
    return '. Nothing is lost. Free or add disk space, also in TMPDIR, which holds the temporary ' +
      'files'
  }
  return code === '' ? '' : '. Check the paths, and that this user may read and write there'
}
