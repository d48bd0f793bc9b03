/**
 * Finds the process that has a store open and has lost its lock (SPEC S1). A POSIX lock ends when
 * its process closes any descriptor of the file, as a backup by the node's own program does. Two
 * writers would then overwrite each other's commits.
 *
 * Only Linux lists open files, and only those of the processes that this one may look into.
 */
import { constants, lstatSync, readdirSync, readlinkSync, statSync } from 'node:fs'
import { intervals } from '../../engine/timing.js'

/**
 * Call it before SQLite opens the file: its close would remove the log.
 * @returns the id of that process, after as long a wait as SQLite gives a lock
 */
export function otherWriterOf (path: string): string | undefined {
  if (writerOf(`${path}-wal`) === undefined) return undefined
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, intervals.storeLockWaitMs)
  return writerOf(`${path}-wal`)
}

/** A store that was closed has no log, so most starts look at no process. */
function writerOf (log: string): string | undefined {
  const wanted = idOf(log)
  if (wanted === undefined) return undefined
  // The name comes first: a look at any file may wait for a server that is gone.
  const writes = (link: string): boolean =>
    readlinkSync(link).endsWith('-wal') && idOf(link) === wanted &&
    (lstatSync(link).mode & constants.S_IWUSR) !== 0
  return namesInFolder('/proc').filter(name => /^\d+$/.test(name)).find(pid =>
    namesInFolder(`/proc/${pid}/fd`).some(fd => ifVisible(() => writes(`/proc/${pid}/fd/${fd}`)))
  )
}

function idOf (path: string): string | undefined {
  const found = ifVisible(() => statSync(path, { bigint: true }))
  return found && `${found.dev} ${found.ino}`
}

function namesInFolder (folder: string): string[] {
  return ifVisible(() => readdirSync(folder)) ?? []
}

/** Processes end, close their files, and belong to other users. */
function ifVisible<T> (look: () => T): T | undefined {
  try {
    return look()
  } catch {
    return undefined
  }
}
