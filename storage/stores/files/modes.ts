/**
 * Only their owner may access the files of a store (SPEC S21). Each file is created with its final
 * mode, because a later chmod does not revoke open descriptors. SQLite gives a log the mode of its
 * database.
 *
 * These functions never open an existing file, because closing it would release its lock.
 */
import { chmodSync, closeSync, lstatSync, openSync, readdirSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { errorCodeOf } from '../../../engine/base/thrown.js'
import { makeFolder } from './folders.js'

export const STORE_FOLDER_MODE = 0o700
export const STORE_FILE_MODE = 0o600
const ENDINGS = /^(?:-anew)?(?:-wal|-wal\.spare|-shm|-roster|-count|-damaged-\d+)?$/

/** Also creates missing parents. An existing directory keeps its mode, because it may be shared. */
export function makePrivateFolder (path: string): void {
  const onMade = (made: string): void => ifAllowed(() => chmodSync(made, STORE_FOLDER_MODE))
  makeFolder(path, { mode: STORE_FOLDER_MODE, onMade })
}

/** Creates an empty file, unless it exists. @returns its path */
export function privateFile (path: string): string {
  try {
    closeSync(openSync(path, 'wx', STORE_FILE_MODE))
    ifAllowed(() => chmodSync(path, STORE_FILE_MODE)) // a umask may also remove the owner's bits
  } catch (error) {
    // The caller's own open will hit the same error, and adds advice to it.
    if (!['EEXIST', 'EACCES', 'EPERM', 'EROFS'].includes(errorCodeOf(error))) throw error
  }
  return path
}

/**
 * Restricts the modes of a database and its side files, which an earlier build or a copy may have
 * left wider.
 */
export function tightenModes (database: string): void {
  const [folder, name] = [dirname(database), basename(database)]
  ifAllowed(() => {
    for (const file of readdirSync(folder)) {
      if (!file.startsWith(name) || !ENDINGS.test(file.slice(name.length))) continue
      const path = join(folder, file)
      ifAllowed(() => {
        if (lstatSync(path).isFile()) chmodSync(path, STORE_FILE_MODE)
      })
    }
  })
}

function ifAllowed (change: () => void): void {
  try {
    change()
  } catch {
    // A file of another owner, or a file system without modes, must not keep a node from starting.
  }
}
