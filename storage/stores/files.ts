/**
 * Access to the files of a store that does not go through SQLite: flushing, directories and
 * permissions, reading the write-ahead log for a backup, and detecting a replaced file or a second
 * writer.
 */
import { chmodSync, closeSync, constants, existsSync, fchmodSync, fchownSync, fstatSync, fsyncSync,
  ftruncateSync, linkSync, lstatSync, mkdirSync, openSync, readdirSync, readFileSync, readlinkSync,
  readSync, renameSync, rmSync, statSync, unlinkSync, writeFileSync, writeSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import process from 'node:process'
import { errorCodeOf } from '../../engine/base/thrown.js'
import type { Limits } from '../../engine/limits.js'

/**
 * Windows flushes only a writable handle. Never call this for a file that SQLite has open in this
 * process: closing the handle would release its lock.
 */
export function syncFile (path: string): void {
  sync(path, 'r+')
}

/**
 * Makes the names in a directory durable, after a rename for example. Windows has no such call:
 * the flush of a directory fails there with EPERM, and NTFS keeps names in its own journal.
 */
export function syncFolder (path: string): void {
  if (process.platform !== 'win32') sync(path, 'r')
}

function sync (path: string, flags: string): void {
  const handle = openSync(path, flags)
  try {
    fsyncSync(handle)
  } finally {
    closeSync(handle)
  }
}

/*
 * Creates directories one by one. The `recursive` option of Node's mkdir loops forever if the
 * system returns ENOENT below an existing directory, as Linux does in /proc.
 */

export interface FolderOptions {
  /** The mode of each new directory, before the umask. Default: 0o777. */
  readonly mode?: number
  /** Called for each new directory, before the next one is created inside it. */
  readonly onMade?: (path: string) => void
}

/**
 * Creates a directory and its missing parents. An existing one is left unchanged.
 * @throws the errors of mkdirSync
 */
export function makeFolder (path: string, options: FolderOptions = {}): void {
  const above = dirname(path)
  if (above !== path && !existsSync(above)) makeFolder(above, options)
  try {
    mkdirSync(path, options.mode ?? 0o777)
  } catch (error) {
    if (existsSync(path) && statSync(path).isDirectory()) return
    throw error
  }
  options.onMade?.(path)
}

/*
 * Only their owner may access the files of a store (SPEC S21). Each file is created with its final
 * mode, because a later chmod does not revoke open descriptors. SQLite gives a log the mode of its
 * database.
 *
 * These functions never open an existing file, because closing it would release its lock.
 */

export const STORE_FOLDER_MODE = 0o700
const STORE_FILE_MODE = 0o600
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

/** Deletes a database that is not open, and its side files. */
export function removeStoreFiles (database: string): void {
  const [folder, name] = [dirname(database), basename(database)]
  // The database goes last, because after a crash it tells that the rest has to be deleted too.
  for (const file of readdirSync(folder).sort().reverse()) {
    if (file.startsWith(name) && ENDINGS.test(file.slice(name.length))) rmSync(join(folder, file))
  }
  syncFolder(folder)
}

function ifAllowed (change: () => void): void {
  try {
    change()
  } catch {
    // A file of another owner, or a file system without modes, must not keep a node from starting.
  }
}

/*
 * Reads the headers in a write-ahead log (https://sqlite.org/fileformat2.html#walformat).
 *
 * After a complete checkpoint, SQLite writes its log from the beginning again. Each such cycle is
 * called a lap here. It begins with a header with new salts, the first of which counts the laps.
 * Each frame repeats the salts.
 */

const LOG_HEAD_BYTES = 32
const FRAME_HEAD_BYTES = 24

export interface LogHead {
  readonly lap: number
  readonly salts: bigint
  readonly pageBytes: number
}

export interface LogFrames extends LogHead {
  /** The page of each frame of this lap, committed or not. Pages count from 1. */
  readonly pages: readonly number[]
  /** Where the last of these frames ends. */
  readonly bytes: number
}

/** @returns undefined if the database has no log, or an empty one */
export function readLogHead (database: string): LogHead | undefined {
  return withLog(database, head => head)
}

export function readLogFrames (database: string): LogFrames | undefined {
  return withLog(database, (head, log) => {
    const frame = Buffer.alloc(FRAME_HEAD_BYTES)
    const pages: number[] = []
    let bytes = LOG_HEAD_BYTES
    while (fills(frame, log, bytes) && frame.readBigUInt64BE(8) === head.salts) {
      pages.push(frame.readUInt32BE(0))
      bytes += FRAME_HEAD_BYTES + head.pageBytes
    }
    return { ...head, pages, bytes }
  })
}

/** SQLite holds no lock on the log, so even the node's own process may open and close it. */
function withLog<T> (database: string, read: (head: LogHead, log: number) => T): T | undefined {
  let log: number | undefined
  try {
    log = openSync(`${database}-wal`, 'r')
    const head = Buffer.alloc(LOG_HEAD_BYTES)
    if (!fills(head, log, 0)) return undefined
    const [pageBytes, lap] = [head.readUInt32BE(8), head.readUInt32BE(16)]
    return read({ lap, salts: head.readBigUInt64BE(16), pageBytes }, log)
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return undefined
    throw error
  } finally {
    if (log !== undefined) closeSync(log)
  }
}

function fills (buffer: Buffer, file: number, from: number): boolean {
  return readSync(file, buffer, 0, buffer.length, from) === buffer.length
}

/*
 * The page trail lets a process that copies an open store know which pages to copy again. That
 * process creates the file `-trail`. While the file exists, the store appends a line after each
 * complete checkpoint: `[lap, page, page, ...]`. The store never waits for it, and ignores its
 * failures.
 *
 * Invariants:
 * - A complete line has all pages of its lap, because the next write begins a new lap.
 * - Only a writer that reopens the log can extend such a lap, and it removes the trail first. A
 *   removed trail must not be trusted.
 * - Any line may be missing.
 */

const trailOf = (database: string): string => `${database}-trail`

/** @param checkpoint the result of PRAGMA wal_checkpoint, with no write since */
export function extendTrail (database: string, checkpoint: unknown, limits: Limits): void {
  if (!existsSync(trailOf(database))) return
  const [{ busy, log, checkpointed }] = checkpoint as [Record<string, number>]
  if (busy !== 0 || log !== checkpointed) return
  ifPossible(() => {
    const frames = readLogFrames(database)
    if (frames === undefined) return
    const { O_WRONLY, O_APPEND, O_NOFOLLOW } = constants
    const trail = openSync(trailOf(database), O_WRONLY | O_APPEND | O_NOFOLLOW)
    try {
      writeSync(trail, `${JSON.stringify([frames.lap, ...new Set(frames.pages)])}\n`)
      if (fstatSync(trail).size > limits.maxTrailBytes) removeTrail(database)
    } finally {
      closeSync(trail)
    }
  })
}

export function removeTrail (database: string): void {
  ifPossible(() => unlinkSync(trailOf(database)))
}

/** The copying process's side of the trail. If the file cannot be created, no lap is ever known. */
export class PageTrail {
  readonly #database: string
  readonly #file: number | undefined
  readonly #laps = new Map<number, number[]>()
  #readBytes = 0

  /** Replaces an existing trail, whose process may have been killed. */
  constructor (database: string) {
    this.#database = database
    removeTrail(database)
    const file = this.#file = ifPossible(() => openSync(trailOf(database), 'wx+', STORE_FILE_MODE))
    if (file === undefined) return
    ifPossible(() => {
      fchmodSync(file, STORE_FILE_MODE)
      fchownSync(file, statSync(database).uid, -1) // root may copy the store of another user
    })
  }

  /**
   * Returns the pages of the laps from `from` up to, but excluding, `upTo`. Each lap can be taken
   * once.
   * @returns undefined if one of the laps is unknown
   */
  take (from: number, upTo: number): Set<number> | undefined {
    if (this.#file === undefined || fstatSync(this.#file).nlink === 0) return undefined
    this.#readOn(this.#file)
    const pages = new Set<number>()
    for (let lap = from; lap !== upTo; lap = (lap + 1) >>> 0) {
      const ofLap = this.#laps.get(lap)
      if (ofLap === undefined) return undefined
      for (const page of ofLap) pages.add(page)
      this.#laps.delete(lap)
    }
    return pages
  }

  #readOn (file: number): void {
    const fresh = Buffer.alloc(fstatSync(file).size - this.#readBytes)
    readSync(file, fresh, 0, fresh.length, this.#readBytes)
    for (const line of fresh.toString('latin1').split('\n').slice(0, -1)) {
      this.#readBytes += line.length + 1
      // A line that a full disk has truncated runs into the next one, and the two are not valid
      // JSON.
      const [lap, ...pages] = ifPossible(() => JSON.parse(line) as number[]) ?? []
      if (lap !== undefined) this.#laps.set(lap, pages)
    }
  }

  end (): void {
    if (this.#file === undefined) return
    if (fstatSync(this.#file).nlink > 0) removeTrail(this.#database)
    closeSync(this.#file)
  }
}

function ifPossible<T> (run: () => T): T | undefined {
  try {
    return run()
  } catch {
    return undefined
  }
}

/*
 * Checks that a path still leads to the file that was opened there. A removed or replaced file can
 * be written for as long as it is open, but those writes are lost to the next process that opens
 * the path.
 */

export class OpenFileGuard {
  readonly #path: string
  readonly #mayShrinkToBytes: () => number
  #id: string | undefined
  #lastBytes = 0
  #isCut = false

  /** @param mayShrinkToBytes the smallest size to which the file's own writer may truncate it */
  constructor (path: string, mayShrinkToBytes: () => number) {
    this.#path = path
    this.#mayShrinkToBytes = mayShrinkToBytes
  }

  /**
   * Returns `gone` if the path no longer leads to the file that was first found there. A truncated
   * file stays `cut` for good. Call this before and after each write.
   */
  check (): 'whole' | 'cut' | 'gone' {
    const found = statSync(this.#path, { bigint: true, throwIfNoEntry: false })
    const id = found === undefined ? undefined : `${found.dev} ${found.ino}`
    this.#id ??= id
    if (this.#id !== id) return 'gone'
    const bytes = Number(found?.size ?? 0)
    this.#isCut ||= bytes < this.#lastBytes && bytes < this.#mayShrinkToBytes()
    this.#lastBytes = bytes
    return this.#isCut ? 'cut' : 'whole'
  }

  /** Leaves a copy of the file at its path, and leaves the writer with an empty file. */
  withdraw (): void {
    const [open, copy] = [openSync(this.#path, 'r+'), this.#sparePath()]
    try {
      writeFileSync(privateFile(copy), readFileSync(open), { flush: true })
      renameSync(copy, this.#path)
      ftruncateSync(open)
    } finally {
      closeSync(open)
    }
  }

  /** Ensures that the file is at its path afterwards, even if `run` removes it. */
  keepDuring (run: () => void): void {
    const link = this.#sparePath()
    linkSync(this.#path, link)
    run()
    renameSync(link, this.#path)
    rmSync(link, { force: true }) // a rename between two links of one file keeps both
  }

  #sparePath (): string {
    const path = `${this.#path}.spare`
    rmSync(path, { force: true })
    return path
  }
}

/*
 * Finds a process that has a store open but has lost its lock (SPEC S1). A POSIX lock is released
 * when its process closes any descriptor of the file, for example in a backup made by the node's
 * own program. Two writers would then overwrite each other's commits.
 *
 * This works only on Linux, and only for processes that this one is allowed to inspect.
 */

/**
 * How long opening a store waits for another process to release the file. Its thread is blocked
 * meanwhile.
 */
export const STORE_LOCK_WAIT_MS = 250

/**
 * Call this before SQLite opens the file, because closing it would remove the log.
 * @returns the id of such a process, if it is still there after SQLite's lock timeout
 */
export function otherWriterOf (path: string): string | undefined {
  if (writerOf(`${path}-wal`) === undefined) return undefined
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, STORE_LOCK_WAIT_MS)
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
