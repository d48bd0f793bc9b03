/**
 * The files of a store are for their owner alone (SPEC S21). Each has its mode from its first
 * moment: a later chmod takes no descriptor away. SQLite gives a log the mode of its database.
 *
 * No file that exists is opened here: to close it would give its lock up.
 */
import { chmodSync, closeSync, lstatSync, openSync, readdirSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { errorCodeOf } from '../../../engine/base/thrown.js'
import { makeFolder } from './folders.js'

export const STORE_FOLDER_MODE = 0o700
export const STORE_FILE_MODE = 0o600
const ENDINGS = /^(?:-anew)?(?:-wal|-wal\.spare|-shm|-roster|-count|-damaged-\d+)?$/

/** With the missing ones above it. A directory that exists keeps its mode: it may be shared. */
export function makePrivateFolder (path: string): void {
  const onMade = (made: string): void => ifAllowed(() => chmodSync(made, STORE_FOLDER_MODE))
  makeFolder(path, { mode: STORE_FOLDER_MODE, onMade })
}

/** Makes an empty file, unless there is one. @returns its path */
export function privateFile (path: string): string {
  try {
    closeSync(openSync(path, 'wx', STORE_FILE_MODE))
    ifAllowed(() => chmodSync(path, STORE_FILE_MODE)) // a umask may take the owner's bits too
  } catch (error) {
    // The caller's own open meets a refusal again, and has the advice for it.
    if (!['EEXIST', 'EACCES', 'EPERM', 'EROFS'].includes(errorCodeOf(error))) throw error
  }
  return path
}

/** For the files that an earlier build or a copy has left beside this database, and for itself. */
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
    // A file of another owner, or a file system without modes, keeps no node from starting.
  }
}
