/**
 * Migrates a SQLite store of schema 1, that of the first release, to the current schema (SPEC S23).
 *
 *   lock the file --> convert each shard into `-migrating` --> swap the tables --> remove the copy
 *
 * The old contents stay until the swap, which is one transaction in it. So after a kill, a
 * power cut or a full disk it has either all old tables or all new ones. To rename the copy over
 * it would not be safe: a second process that waits for the lock would get that of the old file,
 * and take the log of the new file for its own. Windows also renames nothing over an open file.
 *
 * Damaged blobs arrive as damaged blobs. The start then treats them like any others: it reports
 * them, quarantines them, and fetches the shard from other replicas.
 */
import { rmSync } from 'node:fs'
import { errorCodeOf, messageOf } from '../../../engine/base/thrown.js'
import { MillpondError, StoreError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import type { Steps } from '../../../engine/steps.js'
import { MIGRATED, type StoreBatch } from '../../store.js'
import { encodeCommit } from '../commits/commit-row.js'
import type { SqlConnection } from '../drivers/connection.js'
import { tightenModes } from '../files/modes.js'
import { readContents } from '../reading/read-shards.js'
import { writeBatch, type FileContents } from '../sqlite-contents.js'
import { openingError, START_OVER } from '../sqlite-errors.js'
import { connectTo, openSqliteFile } from '../sqlite-file.js'
import type { SqliteStoreOptions } from '../sqlite-options.js'
import { SCHEMA, SCHEMA_VERSION } from '../sqlite-schema.js'
import { blobChecksum, settingChecksum, type DeltaRow } from '../stored-blobs.js'
import { convertDelta } from './blobs.js'
import { migratedStore } from './coverage.js'
import { convertShard, unlessMalformed, type RestBlob } from './shards.js'

export interface Migration {
  readonly options: SqliteStoreOptions
  /** The current version-time. */
  readonly now: number
  /** Called before any work, with the settings of the store. It may throw to refuse the store. */
  readonly onStart: (settings: ReadonlyMap<string, string>) => void
}

/** Their columns and checksums have not changed, and the current engine reads the old cursors. */
const UNCHANGED_TABLES = ['meta', 'cursors']
const OLD_TABLES = [...UNCHANGED_TABLES, 'snapshots', 'deltas', 'quarantine']
const CONVERTED_TABLES = ['snapshots', 'blocks', 'commits', 'quarantine']

const EMPTY_BATCH: StoreBatch = { deltas: [], blocks: [], snapshots: [], cursors: [], drops: [] }

/**
 * Does nothing if another process has migrated the file meanwhile. Memory is bounded by the largest
 * shard.
 * @throws what `onStart` throws; StoreError. The store still has schema 1 and all its data then
 */
export function* migrateSchema1 ({ options, now, onStart }: Migration): Steps {
  const { path } = options
  let old: SqlConnection | undefined
  try {
    old = connectTo(path)
    if (lockAndReadVersion(old) !== 1) return
    const settings = readSettings(old)
    onStart(settings)
    tightenModes(path) // SQLite gives the log of the swap the mode of the file
    try {
      for (const file of filesOfCopy(path)) rmSync(file, { force: true })
      yield* writeCopy(old, settings, options, now)
      yield
      swapTables(old, copyPathOf(path))
    } finally {
      removeMigrationCopy(path) // before the close, whose checkpoint may need the space
    }
  } catch (cause) {
    throw cause instanceof MillpondError && !(cause instanceof StoreError)
      ? cause
      : migrationError(path, cause)
  } finally {
    old?.close()
  }
}

/** Removes what a killed migration has left. The caller must hold the lock of the store. */
export function removeMigrationCopy (path: string): void {
  for (const file of filesOfCopy(path)) {
    try {
      rmSync(file, { force: true })
    } catch {
      // A leftover file only takes space, and must not keep a node from starting.
    }
  }
}

/** The lock is held until the connection closes. */
function lockAndReadVersion (db: SqlConnection): unknown {
  db.pragma('locking_mode = EXCLUSIVE')
  return db.transaction(() => db.pragma('user_version', { simple: true })).exclusive()
}

function filesOfCopy (path: string): string[] {
  return ['-wal', '-journal', '-shm', '-roster', ''].map(ending => copyPathOf(path) + ending)
}

function copyPathOf (path: string): string {
  return `${path}-migrating`
}

function readSettings (old: SqlConnection): Map<string, string> {
  const rows = old.prepare<[], { name: string, value: string, checksum: number }>(
    'SELECT name, value, checksum FROM meta'
  ).all()
  const damaged = rows.find(({ name, value, checksum }) =>
    checksum !== settingChecksum(name, value)
  )
  if (damaged === undefined) return new Map(rows.map(({ name, value }) => [name, value]))
  throw new Error(`its setting '${damaged.name}' is damaged. ${START_OVER}`)
}

function* writeCopy (
  old: SqlConnection,
  settings: ReadonlyMap<string, string>,
  options: SqliteStoreOptions,
  now: number
): Steps {
  const [shards, groups] = [Number(settings.get('shards') ?? 0),
    Number(settings.get('groups') ?? 0)]
  const { limits } = options
  const copy = openSqliteFile({ ...options, path: copyPathOf(options.path) })
  try {
    copy.db.pragma('synchronous = OFF') // a copy that was interrupted is never used
    const contents = readContents(copy, limits)
    copyQuarantine(old, copy.db, shards, limits)
    const blobsOf = old.prepare<[number, number], DeltaRow>(`
      SELECT 0 AS seq, data, checksum FROM snapshots WHERE shard = ?
      UNION ALL SELECT seq, data, checksum FROM deltas WHERE shard = ? ORDER BY seq`)
    const damaged = new Map<number, readonly RestBlob[]>()
    // A shard that is empty because of damage still counts as held.
    const quarantined = old.prepare<[number], { shard: number }>(
      'SELECT DISTINCT shard FROM quarantine WHERE shard >= 0 AND shard < ?'
    ).all(shards)
    const keysByShard = new Map(quarantined.map(({ shard }) => [shard, 0]))
    for (let shard = 0; shard < shards; shard++) {
      const blobs = blobsOf.all(shard, shard)
      if (blobs.length === 0) continue
      const { folded, rest, keys } = yield* convertShard(shard, blobs, limits, now)
      keysByShard.set(shard, keys)
      if (rest.length > 0) damaged.set(shard, rest)
      if (folded === null) continue
      writeBatch(contents, {
        ...EMPTY_BATCH,
        blocks: folded.blocks.map((block, index) => ({ shard, index, block })),
        snapshots: [{ shard, snapshot: folded.snapshot }]
      })
    }
    for (const [shard, rest] of damaged) appendDamaged(contents, shard, rest)
    if (keysByShard.size > 0) {
      const text = JSON.stringify(migratedStore({ shards, groups }, keysByShard))
      copy.db.prepare('INSERT INTO meta (name, value, checksum) VALUES (?, ?, ?)')
        .run(MIGRATED, text, settingChecksum(MIGRATED, text))
    }
    copy.db.pragma('wal_checkpoint(TRUNCATE)') // a close would hide its errors
  } finally {
    copy.db.close()
  }
}

/** Appends the blobs as deltas. Those that are damaged get a checksum that fails. */
function appendDamaged (
  { sql, live }: FileContents,
  shard: number,
  rest: readonly RestBlob[]
): void {
  const { places, data } = encodeCommit(rest.map(({ data: blob, isIntact }, index) => {
    const seq = live.lastOf(shard) + 1 + index
    const checksum = blobChecksum(blob, shard, seq)
    return { shard, seq, data: blob, checksum: isIntact ? checksum : ~checksum >>> 0 }
  }))
  sql.putCommit.run(shard + 1, places, data) // the copy has no other commits
}

interface QuarantineRow extends DeltaRow {
  readonly kind: string
  readonly shard: number
  readonly consumerGroup: string | null
}

/**
 * Copies what the old release has quarantined, and the rows whose shard number is damaged. Intact
 * deltas are converted, so that a salvage can read them.
 */
function copyQuarantine (
  old: SqlConnection,
  copy: SqlConnection,
  shards: number,
  limits: Limits
): void {
  const rows = old.prepare<[number, number], QuarantineRow>(`
    SELECT kind, shard, seq, consumer_group AS consumerGroup, data, checksum FROM quarantine
    UNION ALL SELECT 'snapshot', shard, NULL, NULL, data, checksum FROM snapshots
      WHERE shard < 0 OR shard >= ?
    UNION ALL SELECT 'delta', shard, seq, NULL, data, checksum FROM deltas
      WHERE shard < 0 OR shard >= ?`)
  const insert = copy.prepare(`
    INSERT INTO quarantine (kind, shard, seq, consumer_group, data, checksum)
      VALUES (?, ?, ?, ?, ?, ?)`)
  for (const { kind, shard, seq, consumerGroup, data, checksum } of rows.iterate(shards, shards)) {
    const delta = kind === 'delta' && checksum === blobChecksum(data, shard, seq)
      ? unlessMalformed(() => convertDelta(data, limits))
      : undefined
    const sum = delta === undefined ? checksum : blobChecksum(delta, shard, seq)
    insert.run(kind, shard, seq, consumerGroup, delta ?? data, sum)
  }
}

function swapTables (db: SqlConnection, copyPath: string): void {
  db.pragma('synchronous = FULL')
  db.prepare('ATTACH ? AS copy').run(copyPath)
  try {
    db.transaction(() => {
      for (const table of UNCHANGED_TABLES) {
        db.exec(`INSERT INTO copy.${table} SELECT * FROM main.${table}`)
      }
    })()
    db.transaction(() => {
      for (const table of OLD_TABLES) db.exec(`DROP TABLE main.${table}`)
      db.exec(SCHEMA)
      for (const table of [...UNCHANGED_TABLES, ...CONVERTED_TABLES]) {
        db.exec(`INSERT INTO main.${table} SELECT * FROM copy.${table}`)
      }
      db.pragma(`main.user_version = ${SCHEMA_VERSION}`)
    })()
  } finally {
    db.exec('DETACH copy')
  }
}

function migrationError (path: string, error: unknown): StoreError {
  const cause = error instanceof StoreError ? error.cause ?? error : error
  const code = errorCodeOf(cause)
  const failed = `cannot migrate the store ${path} from schema version 1`
  if (/^(?:SQLITE_FULL|SQLITE_IOERR_WRITE|ENOSPC|EDQUOT)$/.test(code)) {
    return new StoreError(
      `${failed}: there is no space for its copy (${messageOf(cause)}). Nothing is lost. ` +
        "Free disk space of twice the file's size, and start the node again",
      cause,
      { changed: 'no', retryable: true }
    )
  }
  if (code.startsWith('SQLITE_CORRUPT')) {
    return new StoreError(
      `${failed}: a page of it is damaged (${messageOf(cause)}). ${START_OVER}`,
      cause,
      { changed: 'no', retryable: false }
    )
  }
  return openingError('migrate the store', path, error)
}
