/**
 * Opens the file of a SQLite store: validates the options, takes the lock, creates or checks the
 * schema, and prepares the statements. Failures become StoreErrors with advice.
 */
import { appendFileSync, closeSync, existsSync, fsyncSync, lstatSync, openSync, readFileSync,
  rmSync, statSync, truncateSync, writeFileSync, writeSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { checksum32 } from '../../engine/base/hash.js'
import { errorCodeOf, messageOf } from '../../engine/base/thrown.js'
import { assertBounds, assertKnown, describe, isBytes } from '../../engine/checks/arguments.js'
import { StoreError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { ANY_SHARD, DAMAGED } from '../store.js'
import { blockChecksum, cursorChecksum, settingChecksum, snapshotRowChecksum,
  type BlobRow } from './checksums.js'
import { makePrivateFolder, otherWriterOf, privateFile, removeTrail, tightenModes,
  STORE_LOCK_WAIT_MS } from './files.js'
import type { CommitRow } from './sqlite-deltas.js'
import { sqliteDriver, sqliteError, type SqlConnection, type SqlOpening,
  type SqlStatement } from './sqlite-driver.js'
import { APPLICATION_ID, MIGRATIONS, SCHEMA, SCHEMA_VERSION, SQL } from './sqlite-schema.js'

/* The options of a SQLite store, and their validation. */

/** Runs a chunk of work when the event loop has time for it, and then resolves. */
export type Pacer = (chunk: () => void) => Promise<void>

export interface SqliteStoreOptions {
  /**
   * The database file. Its directory is created; SQLite keeps a `-wal` file beside it while it is
   * open.
   */
  readonly path: string
  /**
   * With 'sync' (default), commits survive a power failure, at the cost of one fsync each, which
   * takes milliseconds on most disks. With 'async', they survive only a crash of the process.
   */
  readonly durability?: 'async' | 'sync'
  /**
   * The largest size of the file in bytes, from 1 up. Beyond it the store acts as on a full disk:
   * durable writes fail, and buffered ones stay in memory. This keeps one cache from filling a
   * shared disk. Default: no limit.
   */
  readonly maxFileBytes?: number
  /**
   * The number of shards of the cache, from 1 up. A new file for 1,024 or more shards uses smaller
   * pages, which saves disk writes and costs a little more CPU. Default: 1.
   */
  readonly shards?: number
  /**
   * The store uses maxWalPages, maxIdleWalBytes, maxQuarantinedBlobs, minDeadDeltaBytes,
   * maxCommitBytes, maxCommitBlobs, maxTrailBytes, maxStoreCacheBytes and spareDiskBytes.
   */
  readonly limits: Limits
  /**
   * Schedules the maintenance that follows some commits: a checkpoint, or rewriting rows that are
   * mostly obsolete. Each blocks the event loop about as long as a commit. The commit waits for it,
   * but does not fail if it fails. Default: it runs a millisecond later, however busy the loop is.
   */
  readonly pace?: Pacer
}

export async function runSoon (chunk: () => void): Promise<void> {
  await sleep(1)
  chunk()
}

const KNOWN_OPTIONS: ReadonlySet<string> = new Set<keyof SqliteStoreOptions>(['path', 'durability',
  'maxFileBytes', 'shards', 'limits', 'pace'])

/** @throws TypeError that names the invalid option */
export function checkSqliteOptions (options: SqliteStoreOptions): void {
  assertKnown(options, KNOWN_OPTIONS, 'openSqliteStore')
  const { path, durability = 'sync', maxFileBytes = Infinity, shards = 1, limits, pace } = options
  const parts: Array<[name: string, value: unknown, isRight: boolean, must: string]> = [
    ['path', path, typeof path === 'string' && path !== '', 'the path of a file'],
    ['durability', durability, ['async', 'sync'].includes(durability), "'async' or 'sync'"],
    ['maxFileBytes', maxFileBytes, typeof maxFileBytes === 'number' && maxFileBytes > 0,
      'a number of bytes above 0'],
    ['shards', shards, Number.isInteger(shards) && shards > 0, 'a whole number above 0'],
    ['pace', pace, pace === undefined || typeof pace === 'function', 'a function']
  ]
  for (const [name, value, isRight, must] of parts) {
    if (isRight) continue
    throw new TypeError(`${name} of openSqliteStore must be ${must}, got ${describe(value)}`)
  }
  assertBounds(limits, ['maxWalPages', 'maxIdleWalBytes', 'maxQuarantinedBlobs',
    'minDeadDeltaBytes', 'maxCommitBytes', 'maxCommitBlobs', 'spareDiskBytes', 'maxTrailBytes',
    'maxStoreCacheBytes'])
}

/** The block of a small shard is smaller than a page, but its compaction writes whole pages. */
function pageBytesOf ({ shards = 1 }: SqliteStoreOptions): number {
  return shards < 1024 ? 4096 : 2048
}

/**
 * Adapts the options for the store thread, where blocking does no harm. Maintenance follows its
 * commit at once. Checkpoints are rarer and longer, which saves disk writes and CPU.
 */
export function optionsForThread (options: Omit<SqliteStoreOptions, 'pace'>): SqliteStoreOptions {
  const limits = { ...options.limits, maxWalPages: options.limits.maxWalPages * 4 }
  return { ...options, limits, pace: async chunk => chunk() }
}

/*
 * The errors of a SQLite store. They carry advice for the operator, and say whether a retry can
 * help.
 */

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

/** Only a node migrates a store of the first release (sqlite-migration.ts). */
function schema1Error (path: string): StoreError {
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

/*
 * Stores the roster when the database has no space for it. A node that does not know which stores
 * have its data would consider itself complete after a restart. So a file beside the database is
 * allocated in full from the start (limits.spareDiskBytes) and is overwritten in place, which also
 * works on a full disk.
 *
 *   0, 0, ...                    the database has the roster
 *   checksum, length, roster     this file has the roster
 *   anything else                a write was incomplete, and the roster is lost
 *
 * Some file systems need new space even for a write in place. There the file is truncated, and
 * written again in the space that this frees.
 */

const HEAD_BYTES = 8

class SpareRoster {
  readonly #path: string
  readonly #bytes: number
  #text: string | undefined

  constructor (database: string, bytes: number) {
    this.#path = `${database}-roster`
    this.#bytes = bytes
  }

  /** The roster last written here: undefined while the database has it, and '' if it is lost. */
  get text (): string | undefined {
    return this.#text
  }

  /** Allocates the file beside a new database. @throws if there is no space */
  begin (): void {
    writeFileSync(privateFile(this.#path), new Uint8Array(this.#bytes), { flush: true })
  }

  /** Reads what the previous process left. @throws StoreError */
  load (): void {
    if (existsSync(this.#path)) this.#text = spareRosterIn(this.#read())
    // The database came without this file, as a copy may.
    else if (!attempt(() => this.begin())) rmSync(this.#path, { force: true })
  }

  #read (): Buffer {
    try {
      return readFileSync(this.#path)
    } catch (cause) {
      throw new StoreError(
        `cannot read ${this.#path}, which is part of the store (${messageOf(cause)}). Check ` +
          'the permissions of that file',
        cause
      )
    }
  }

  /** @returns whether there was space for the roster */
  put (text: string): boolean {
    const bytes = Buffer.from(text)
    const head = Buffer.alloc(HEAD_BYTES)
    head.writeUInt32LE(checksum32(bytes), 0)
    head.writeUInt32LE(bytes.length, 4)
    const all = Buffer.concat([head, bytes])
    const isKept = attempt(() => this.#writeInPlace(all)) ||
      attempt(() => writeFileSync(privateFile(this.#path), all, { flush: true }))
    this.#text = isKept ? text : ''
    return isKept
  }

  /**
   * Records that the database has the roster.
   * @returns false if that failed. This file then stays authoritative, and gets the next roster too
   */
  clear (): boolean {
    attempt(() => {
      this.#writeInPlace(new Uint8Array(HEAD_BYTES))
      this.#text = undefined
      const missing = this.#bytes - statSync(this.#path).size
      if (missing > 0) appendFileSync(this.#path, new Uint8Array(missing))
    })
    return this.#text === undefined
  }

  #writeInPlace (bytes: Uint8Array): void {
    const file = openSync(this.#path, 'r+')
    try {
      for (let at = 0; at < bytes.length;) at += writeSync(file, bytes, at, bytes.length - at, at)
      fsyncSync(file)
    } finally {
      closeSync(file)
    }
  }
}

export function spareRosterIn (file: Buffer): string | undefined {
  if (file.length < HEAD_BYTES) return ''
  const [checksum, length] = [file.readUInt32LE(0), file.readUInt32LE(4)]
  if (checksum === 0 && length === 0) return undefined
  const text = file.subarray(HEAD_BYTES, HEAD_BYTES + length)
  return checksum32(text) === checksum ? text.toString() : ''
}

/** @returns whether it did not throw */
function attempt (run: () => void): boolean {
  try {
    run()
    return true
  } catch {
    return false
  }
}

const FILE_HEAD_BYTES = 100

export interface SqliteFile {
  readonly path: string
  readonly db: SqlConnection
  readonly sql: Statements
  readonly spare: SpareRoster
}

/**
 * @param isCutShort allows fewer pages than the file's header says. Use it only to copy the file
 * @throws StoreError. Nothing was changed then
 */
export function openSqliteFile (options: SqliteStoreOptions, isCutShort = false): SqliteFile {
  const path = resolve(options.path)
  let db: SqlConnection | undefined
  try {
    sqliteDriver() // fail before any file is created if there is no driver
    makePrivateFolder(dirname(path))
    assertNoLink(path)
    if (isLogAlone(path)) {
      throw new StoreError(
        `cannot open the store ${path}: the file is missing, but its write-ahead log ` +
          `${path}-wal exists. Put the original file back; an empty file in its place may ` +
          'recover only some records, or none. To start empty or from a backup, remove the log'
      )
    }
    assertNoOtherWriter(path)
    // The count of an earlier store would make a new one look as if it had lost commits.
    if (!existsSync(path)) rmSync(`${path}-count`, { force: true })
    const wasEmptied = isEmptied(path)
    padIfEmptied(path)
    db = connectWith(privateFile(path), { isUnsafe: isCutShort })
    if (isCutShort) db.pragma('writable_schema = ON')
    const spare = new SpareRoster(path, options.limits.spareDiskBytes)
    prepareFile(db, path, options, spare, wasEmptied)
    addChecks(db)
    tightenModes(path)
    removeTrail(path)
    return { path, db, sql: prepareStatements(db), spare }
  } catch (cause) {
    db?.close()
    throw openingError('open the store', path, cause)
  }
}

/** Opens a bare connection to an existing file, for the store tools and the migration. */
export function connectTo (path: string): SqliteFile['db'] {
  assertNoOtherWriter(path)
  return connectWith(path, { mustExist: true })
}

function connectWith (path: string, options: SqlOpening): SqlConnection {
  const db = sqliteDriver().connect(path, { ...options, lockWaitMs: STORE_LOCK_WAIT_MS })
  // On macOS a plain fsync leaves the data in the drive's cache. Durability 'async' needs these
  // too, for its settings and checkpoints. Other systems ignore them. Neither reads the file.
  db.pragma('fullfsync = ON')
  db.pragma('checkpoint_fullfsync = ON')
  return db
}

/** Fails with the same error as SQLite would if the other process still held its lock. */
function assertNoOtherWriter (path: string): void {
  const pid = otherWriterOf(path)
  if (pid !== undefined) throw sqliteError(`process ${pid}`, 'SQLITE_BUSY')
}

/** SQLite keeps the log beside the target of a link, where our checks of the log would miss it. */
export function assertNoLink (path: string): void {
  if (lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() !== true) return
  throw new StoreError(
    `cannot open the store ${path}: it is a symbolic link. Move its target here, with the -wal ` +
      'file if there is one. The data directory itself may be a link'
  )
}

export function bytesOfLog (path: string): number {
  return statSync(`${path}-wal`, { throwIfNoEntry: false })?.size ?? 0
}

/**
 * Whether the log exists without its database. SQLite would remove such a log, and only an operator
 * knows whether it is still wanted.
 */
export function isLogAlone (path: string): boolean {
  return bytesOfLog(path) > 0 && !existsSync(path)
}

/**
 * The spare roster is created after the file's header, so a new store does not count as emptied.
 */
function isEmptied (path: string): boolean {
  const bytes = statSync(path, { throwIfNoEntry: false })?.size ?? Infinity
  return bytes < FILE_HEAD_BYTES && existsSync(`${path}-roster`)
}

/** SQLite takes an emptied file for a new one, and removes its log, which may have every page. */
function padIfEmptied (path: string): void {
  const bytes = statSync(path, { throwIfNoEntry: false })?.size ?? Infinity
  if (bytes < FILE_HEAD_BYTES && bytesOfLog(path) > 0) truncateSync(path, FILE_HEAD_BYTES)
}

/** The size that the file will have once its log is checkpointed. */
export function bytesOfPages (db: SqliteFile['db']): number {
  const pragma = (name: string): number => Number(db.pragma(name, { simple: true }))
  return pragma('page_count') * pragma('page_size')
}

/**
 * Reads a setting from the file of a store that is not open.
 * @returns undefined if it is not set, or the file is damaged or belongs to another program
 * @throws StoreError if the path is a link, or another process, such as a backup, has the file open
 */
export function settingIn (path: string, name: string): string | undefined {
  assertNoLink(path)
  let db: SqlConnection | undefined
  try {
    assertNoOtherWriter(path)
    padIfEmptied(path)
    db = connectWith(path, { mustExist: true })
    db.pragma('locking_mode = EXCLUSIVE') // the same mode as a store that may have it open
    if (db.pragma('application_id', { simple: true }) !== APPLICATION_ID) return undefined
    return db.prepare<[string], { value: string }>(SQL.getMeta).get(name)?.value
  } catch (cause) {
    if ((cause as { code?: string }).code !== 'SQLITE_BUSY') return undefined
    throw openingError('inspect the store', path, cause)
  } finally {
    db?.close()
  }
}

function prepareFile (
  db: SqlConnection,
  path: string,
  options: SqliteStoreOptions,
  spare: SpareRoster,
  wasEmptied: boolean
): void {
  const { limits } = options
  // Exclusive before the first access: SQLite then needs no shared memory file, and the lock is
  // taken with that access.
  db.pragma('locking_mode = EXCLUSIVE')
  db.pragma(`page_size = ${pageBytesOf(options)}`) // an existing file keeps its page size
  // Check before anything changes the file, so that another program's file stays untouched.
  const isNew = db.transaction(() => assertOurs(db, path)).exclusive()
  db.pragma('journal_mode = WAL')
  db.pragma(`synchronous = ${options.durability === 'sync' ? 'FULL' : 'NORMAL'}`)
  // This only takes effect if the checkpoints of SqliteStore cannot keep up.
  db.pragma(`wal_autocheckpoint = ${limits.maxWalPages * 8}`)
  db.pragma(`cache_size = ${-Math.ceil(limits.maxStoreCacheBytes / 1024)}`)
  db.pragma(`journal_size_limit = ${limits.maxIdleWalBytes}`)
  if (options.maxFileBytes !== undefined) {
    const pageBytes = Number(db.pragma('page_size', { simple: true }))
    db.pragma(`max_page_count = ${Math.max(1, Math.floor(options.maxFileBytes / pageBytes))}`)
  }
  if (!isNew) {
    spare.load()
    return
  }
  spare.begin() // before the tables, so that no store lacks it
  db.transaction(() => {
    db.exec(SCHEMA)
    if (wasEmptied) {
      db.prepare(SQL.setMeta).run(DAMAGED, ANY_SHARD, settingChecksum(DAMAGED, ANY_SHARD))
    }
    db.pragma(`application_id = ${APPLICATION_ID}`)
    db.pragma(`user_version = ${SCHEMA_VERSION}`)
  }).exclusive()
}

/**
 * @returns whether the file is new
 * @throws StoreError if it belongs to another program, or has an unsupported schema version
 */
function assertOurs (db: SqlConnection, path: string): boolean {
  const applicationId = db.pragma('application_id', { simple: true })
  const version = Number(db.pragma('user_version', { simple: true }))
  const isEmpty = db.prepare('SELECT 1 FROM sqlite_schema LIMIT 1').get() === undefined
  if (isEmpty && applicationId === 0 && version === 0) return true
  if (applicationId !== APPLICATION_ID) {
    throw new StoreError(
      `cannot open the store ${path}: it is a SQLite file of another program. Check the path`
    )
  }
  if (version === 1) throw schema1Error(path)
  if (version !== SCHEMA_VERSION && !MIGRATIONS.has(version)) {
    throw new StoreError(
      `cannot open the store ${path}: it has schema version ${version}, but this version of ` +
        `Millpond reads ${SCHEMA_VERSION}. Run the version that wrote it, or give the node an ` +
        'empty data directory'
    )
  }
  return false
}

/**
 * Registers SQL functions that verify checksums, to tell a shard's rows from corrupt rows with its
 * number.
 */
function addChecks (db: SqlConnection): void {
  db.function(
    'is_placed',
    { deterministic: true },
    (shard: number, folded: number, checksum: number, place: number) =>
      Number(place === snapshotRowChecksum(shard, folded, checksum))
  )
  db.function(
    'is_block',
    { deterministic: true },
    (id: number, shard: number, data: unknown, checksum: number) =>
      Number(isBytes(data) && checksum === blockChecksum(data, shard, id))
  )
  db.function(
    'is_cursor',
    { deterministic: true },
    (shard: number, consumerGroup: string, data: unknown, checksum: number) =>
      Number(isBytes(data) && checksum === cursorChecksum(data, shard, consumerGroup))
  )
}

/** The sequence number up to which a shard is compacted. `isGone` is 1 if it has no snapshot. */
export interface SnapshotSeqRow {
  readonly shard: number
  readonly folded: number
  readonly checksum: number
  readonly isGone: 0 | 1
}

export interface QuarantineRow
  extends Record<'kind' | 'shard' | 'seq' | 'data' | 'checksum', unknown>
{
  readonly id: number
}

export type Transaction = <T>(work: () => T) => T

/** The statements of sqlite-schema.ts, with the types of their parameters and rows. */
export interface Statements {
  /** Runs one transaction. It is shared, because the driver creates four functions per wrapper. */
  readonly atomically: Transaction
  readonly getMeta: SqlStatement<[string], { value: string, checksum: number }>
  readonly allMeta: SqlStatement<[], { name: string, value: string, checksum: number }>
  readonly setMeta: SqlStatement<[string, string, number]>
  readonly commitIds: SqlStatement<[], number>
  readonly hasCommit: SqlStatement<[number], number>
  readonly snapshotIds: SqlStatement<[], number>
  readonly hasSnapshot: SqlStatement<[number], number>
  readonly blockIds: SqlStatement<[], number>
  readonly blockBytes: SqlStatement<[number], number>
  readonly blocksOfShard: SqlStatement<[number], number>
  readonly block: SqlStatement<[number], BlobRow>
  readonly putBlock: SqlStatement<[number, number, number, Uint8Array]>
  readonly dropBlock: SqlStatement<[number]>
  readonly keepBlock: SqlStatement<[number]>
  readonly cursorIds: SqlStatement<[], { shard: number, consumerGroup: string }>
  readonly hasCursor: SqlStatement<[number, string], number>
  readonly folded: SqlStatement<[number], SnapshotSeqRow>
  readonly places: SqlStatement<[], Pick<CommitRow, 'id' | 'places'>>
  readonly readCommit: SqlStatement<[number], CommitRow>
  readonly shardsOfCursors: SqlStatement<[], number>
  readonly snapshot: SqlStatement<[number], BlobRow>
  readonly cursors: SqlStatement<[number], BlobRow & { consumerGroup: string }>
  readonly putCommit: SqlStatement<[number, Uint8Array, Uint8Array]>
  readonly setPlaces: SqlStatement<[Uint8Array, number]>
  readonly dropCommit: SqlStatement<[number]>
  readonly putSnapshot: SqlStatement<[number, number, number, number, Uint8Array | null]>
  readonly dropSnapshot: SqlStatement<[number]>
  readonly putCursor: SqlStatement<[number, string, Uint8Array, number]>
  readonly dropCursors: SqlStatement<[number]>
  readonly keepSnapshot: SqlStatement<[number]>
  readonly keepDelta: SqlStatement<[number, number, Uint8Array, number]>
  readonly keepPlaces: SqlStatement<[Uint8Array]>
  readonly keepCursor: SqlStatement<[number, string]>
  readonly dropCursor: SqlStatement<[number, string]>
  readonly lastQuarantined: SqlStatement<[], number | null>
  readonly quarantined: SqlStatement<[number], QuarantineRow>
  readonly trimQuarantine: SqlStatement<[number]>
}

function prepareStatements (db: SqlConnection): Statements {
  return {
    atomically: db.transaction((work: () => unknown) => work()) as Statements['atomically'],
    getMeta: db.prepare(SQL.getMeta),
    allMeta: db.prepare(SQL.allMeta),
    setMeta: db.prepare(SQL.setMeta),
    commitIds: db.prepare<[], number>(SQL.commitIds).pluck(),
    hasCommit: db.prepare<[number], number>(SQL.hasCommit).pluck(),
    snapshotIds: db.prepare<[], number>(SQL.snapshotIds).pluck(),
    hasSnapshot: db.prepare<[number], number>(SQL.hasSnapshot).pluck(),
    blockIds: db.prepare<[], number>(SQL.blockIds).pluck(),
    blockBytes: db.prepare<[number], number>(SQL.blockBytes).pluck(),
    blocksOfShard: db.prepare<[number], number>(SQL.blocksOfShard).pluck(),
    block: db.prepare(SQL.block),
    putBlock: db.prepare(SQL.putBlock),
    dropBlock: db.prepare(SQL.dropBlock),
    keepBlock: db.prepare(SQL.keepBlock),
    cursorIds: db.prepare(SQL.cursorIds),
    hasCursor: db.prepare<[number, string], number>(SQL.hasCursor).pluck(),
    folded: db.prepare(SQL.folded),
    places: db.prepare(SQL.places),
    readCommit: db.prepare(SQL.readCommit),
    shardsOfCursors: db.prepare<[], number>(SQL.shardsOfCursors).pluck(),
    snapshot: db.prepare(SQL.snapshot),
    cursors: db.prepare(SQL.cursors),
    putCommit: db.prepare(SQL.putCommit),
    setPlaces: db.prepare(SQL.setPlaces),
    dropCommit: db.prepare(SQL.dropCommit),
    putSnapshot: db.prepare(SQL.putSnapshot),
    dropSnapshot: db.prepare(SQL.dropSnapshot),
    putCursor: db.prepare(SQL.putCursor),
    dropCursors: db.prepare(SQL.dropCursors),
    keepSnapshot: db.prepare(SQL.keepSnapshot),
    keepDelta: db.prepare(SQL.keepDelta),
    keepPlaces: db.prepare(SQL.keepPlaces),
    keepCursor: db.prepare(SQL.keepCursor),
    dropCursor: db.prepare(SQL.dropCursor),
    lastQuarantined: db.prepare<[], number | null>(SQL.lastQuarantined).pluck(),
    quarantined: db.prepare(SQL.quarantined),
    trimQuarantine: db.prepare(SQL.trimQuarantine)
  }
}

/*
 * Upgrades a file of an earlier release, in one transaction (SPEC S23). This happens only just
 * before the first commit, so a refused start leaves a file that the earlier release can still
 * open.
 */

export function isMigrated (db: SqliteFile['db']): boolean {
  return db.pragma('user_version', { simple: true }) === SCHEMA_VERSION
}

/** @throws the errors of the driver. The file is unchanged then */
export function migrate ({ db, sql }: Pick<SqliteFile, 'db' | 'sql'>): void {
  const from = Number(db.pragma('user_version', { simple: true }))
  if (from === SCHEMA_VERSION) return
  sql.atomically(() => {
    for (let version = from; version < SCHEMA_VERSION; version++) {
      db.exec(MIGRATIONS.get(version) as string)
    }
    db.pragma(`user_version = ${SCHEMA_VERSION}`)
  })
}
