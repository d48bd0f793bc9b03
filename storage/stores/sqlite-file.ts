/** Opens the file of a SQLite store with the driver there is, and prepares its statements. */
import { existsSync, lstatSync, rmSync, statSync, truncateSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { isBytes } from '../../engine/checks/plain.js'
import { StoreError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import { ANY_SHARD, DAMAGED } from '../store.js'
import type { CommitRow } from './commits/commit-row.js'
import { sqliteError, type SqlConnection, type SqlOpening,
  type SqlStatement } from './drivers/connection.js'
import { sqliteDriver } from './drivers/driver.js'
import { makePrivateFolder, privateFile, tightenModes } from './files/modes.js'
import { removeTrail } from './files/page-trail.js'
import { otherWriterOf } from './other-writer.js'
import { pageBytesOf, type SqliteStoreOptions } from './sqlite-options.js'
import { openingError, schema1Error } from './sqlite-errors.js'
import { APPLICATION_ID, SCHEMA, SCHEMA_VERSION, MIGRATIONS } from './sqlite-schema.js'
import { SpareRoster } from './spare-roster.js'
import { SQL } from './sqlite-statements.js'
import { blockChecksum, cursorChecksum, snapshotRowChecksum, settingChecksum,
  type BlobRow } from './stored-blobs.js'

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
  const db = sqliteDriver().connect(path, { ...options, lockWaitMs: intervals.storeLockWaitMs })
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

/** The statements of sqlite-statements.ts, with the types of their parameters and rows. */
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
