/**
 * Finds a process that has a store open but has lost its lock (SPEC S1). A POSIX lock is released
 * when its process closes any descriptor of the file, for example in a backup made by the node's
 * own program. Two writers would then overwrite each other's commits.
 *
 * This works only on Linux, and only for processes that this one is allowed to inspect.
 */
import { constants, lstatSync, readdirSync, readlinkSync, statSync } from 'node:fs'
import { intervals } from '../../engine/timing.js'

/**
 * Call this before SQLite opens the file, because closing it would remove the log.
 * @returns the id of such a process, if it is still there after SQLite's lock timeout
 */
export function otherWriterOf (path: string): string | undefined {
  if (writerOf(`${path}-wal`) === undefined) return undefined
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, intervals.storeLockWaitMs)
  return writerOf(`${path}-wal`)
}

/** A cleanly closed store has no log, so most starts inspect no process. */
function writerOf (log: string): string | undefined {
  const wanted = idOf(log)
  if (wanted === undefined) return undefined
  // Check the name first: a stat of an arbitrary file may hang on an unreachable file server.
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

/** Ignores errors, because processes exit, close their files, or belong to other users. */
function ifVisible<T> (inspect: () => T): T | undefined {
  try {
    return inspect()
  } catch {
    return undefined
  }
}
