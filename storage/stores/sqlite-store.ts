/**
 * A Store in one SQLite file per node and cache.
 *
 * - A commit is one transaction in the write-ahead log. With 'async' it survives a killed process.
 *   A power failure may lose the last commits, but never one from the middle. With 'sync' it also
 *   survives a power failure, at the cost of one fsync. Commits that the log has lost count as
 *   damage.
 * - Reading the shards rebuilds a malformed file, and quarantines damaged blobs
 *   (sqlite-recovery.ts).
 * - The file is locked exclusively from open to close. The operating system releases the lock when
 *   the process dies.
 *
 * Later commits reuse free pages. Only `erase` returns them to the file system.
 */
import { closeSync, existsSync, openSync, readFileSync, writeSync } from 'node:fs'
import { checksum32 } from '../../engine/base/hash.js'
import { StoreError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { ANY_SHARD, bytesInBatch, ROSTER, type QuarantinePage, type Store, type StoreBatch,
  type StoredShard } from '../store.js'
import { settingChecksum } from './checksums.js'
import { extendTrail, OpenFileGuard, privateFile, removeTrail } from './files.js'
import { SqliteColdReads } from './sqlite-cold-reads.js'
import { copyLiveDeltas, dropAllDead, readBlockRow, writeBatch,
  type FileContents } from './sqlite-contents.js'
import { bytesOfPages, checkSqliteOptions, closedError, isLogAlone, migrate, openingError, runSoon,
  START_OVER, storeError, type SqliteFile, type SqliteStoreOptions, type Statements,
  type Transaction } from './sqlite-file.js'
import { isCheckedAtOpen, isCorruption, isSound, markDamaged, openCheckedFile, readContents,
  readQuarantine, readShards, rebuilt, removeReplacedFiles } from './sqlite-recovery.js'

/* Estimates how much a commit adds to SQLite's write-ahead log, to time the next checkpoint. */

/** The unit of limits.maxWalPages, even if the pages of the file are smaller. */
const PAGE_BYTES = 4096

/**
 * A rough upper bound. The deltas, the commit count, and each snapshot and cursor lie on a page of
 * their own, and large ones on several.
 */
function pagesOf (batch: StoreBatch): number {
  const { snapshots, cursors } = batch
  return 2 + snapshots.length + cursors.length + Math.ceil(bytesInBatch(batch) / PAGE_BYTES)
}

/* The settings that a SQLite store keeps beside the data. */

class SqliteSettings {
  readonly #file: SqliteFile
  readonly #isSynced: boolean
  readonly #atomically: Transaction
  /** Whether all settings were verified. */
  #areIntact = false

  /**
   * @param isSynced whether each commit of the file gets an fsync
   * @param atomically runs the transaction that writes a setting
   */
  constructor (file: SqliteFile, isSynced: boolean, atomically: Transaction) {
    this.#atomically = atomically
    this.#file = file
    this.#isSynced = isSynced
  }

  /** @throws StoreError if any setting is damaged */
  get (name: string): string | undefined {
    this.#assertIntact()
    const { spare, sql } = this.#file
    return (name === ROSTER ? spare.text : undefined) ?? sql.getMeta.get(name)?.value
  }

  /**
   * Verifies all settings once. If one name is corrupt, that setting and others would seem unset.
   */
  #assertIntact (): void {
    if (this.#areIntact) return
    let last = ''
    for (const { name, value, checksum } of this.#file.sql.allMeta.all()) {
      if (checksum !== settingChecksum(name, value) || name <= last) {
        throw new StoreError(
          `cannot read the store ${this.#file.path}: its setting '${name}' is damaged. ` +
            START_OVER
        )
      }
      last = name
    }
    this.#areIntact = true
  }

  set (name: string, value: string): void {
    if (name === ROSTER) this.#setRoster(value)
    else this.#write(name, value)
  }

  #setRoster (text: string): void {
    const { spare } = this.#file
    // An older roster in the spare file would win if the process were killed in between.
    const isSpared = spare.text !== undefined && spare.put(text)
    try {
      this.#write(ROSTER, text)
    } catch (error) {
      if (isSpared || spare.put(text)) return
      throw error
    }
    if (spare.text === undefined || spare.clear() || isSpared) return
    throw new StoreError(
      `cannot update the list of known stores in ${this.#file.path}: an older copy in the ` +
        '-roster file beside it cannot be removed or replaced. Check the disk and the ' +
        'permissions of that file'
    )
  }

  #write (name: string, value: string): void {
    const { db, sql } = this.#file
    // All later commits rely on the settings, and after a power cut a node must know from its
    // roster which stores to wait for. So each setting gets an fsync, whatever the durability.
    if (!this.#isSynced) db.pragma('synchronous = FULL')
    try {
      this.#atomically(() => sql.setMeta.run(name, value, settingChecksum(name, value)))
    } finally {
      if (!this.#isSynced) db.pragma('synchronous = NORMAL')
    }
  }
}

/*
 * Detects commits that are missing from the end of a store (SPEC S2).
 *
 * SQLite treats damage in its write-ahead log as the end of the log, and a missing log as an empty
 * one. The database then looks intact, only older. So each commit is counted twice: in a setting,
 * as part of its transaction, and afterwards in a small file beside the database. If the count in
 * the database is lower than that in the file, commits were lost.
 *
 * The file is never flushed, and a failure to write it is ignored, because a count that is too low
 * only hides a loss. It must never be too high, so only flushed commits are counted. With
 * durability 'async' a power cut may lose the last commits, and that is not damage.
 */

/** The name of the setting. */
export const COMMIT_COUNT = 'commits'
/** The file has the checksum of the count, and the count as a double. */
const CHECKSUM_BYTES = 4
const FILE_BYTES = 12

/**
 * Only for a file in which every commit is flushed.
 * @returns a function that runs a transaction and counts it
 */
function countingCommits (database: string, sql: Statements): Transaction {
  let count = Math.max(countIn(sql.getMeta.get(COMMIT_COUNT)) ?? 0, countBeside(database))
  return work => {
    const text = String(count + 1)
    const result = sql.atomically(() => {
      const done = work()
      sql.setMeta.run(COMMIT_COUNT, text, settingChecksum(COMMIT_COUNT, text))
      return done
    })
    writeCount(`${database}-count`, ++count)
    return result
  }
}

function writeCount (path: string, count: number): void {
  const bytes = Buffer.alloc(FILE_BYTES)
  bytes.writeDoubleLE(count, CHECKSUM_BYTES)
  bytes.writeUInt32LE(checksum32(bytes.subarray(CHECKSUM_BYTES)))
  try {
    // Write in place. A file that is truncated first would be empty after a kill.
    const file = openSync(existsSync(path) ? path : privateFile(path), 'r+')
    try {
      writeSync(file, bytes)
    } finally {
      closeSync(file)
    }
  } catch {
    // The commit is stored regardless.
  }
}

export interface SettingRow {
  readonly value: string
  readonly checksum: number
}

/** @param row the setting COMMIT_COUNT. Damage to it is reported with the other settings */
export function missingCommits (database: string, row: SettingRow | undefined): number {
  return Math.max(0, countBeside(database) - (countIn(row) ?? Infinity))
}

function countIn (row: SettingRow | undefined): number | undefined {
  if (row === undefined) return 0
  return row.checksum === settingChecksum(COMMIT_COUNT, row.value) ? Number(row.value) : undefined
}

function countBeside (database: string): number {
  try {
    const bytes = readFileSync(`${database}-count`)
    const count = bytes.subarray(CHECKSUM_BYTES, FILE_BYTES)
    return bytes.readUInt32LE() === checksum32(count) ? count.readDoubleLE() : 0
  } catch {
    return 0 // normal after a power cut, or for a store of an earlier release
  }
}

/**
 * Opens or creates a SQLite store.
 * @throws StoreError if the file is open elsewhere, is not a Millpond store, is from a newer
 *   release, or cannot be read or written. Nothing was changed then. TypeError that names an
 *   invalid option
 */
export function openSqliteStore (options: SqliteStoreOptions): Store {
  checkSqliteOptions(options)
  const file = openCheckedFile(options)
  try {
    markMissingCommits(file)
    return new SqliteStore(file, options)
  } catch (error) {
    file.db.close()
    throw error
  }
}

/** Marking the damage counts as a commit, so the same loss is reported only once. */
function markMissingCommits ({ path, sql }: SqliteFile): void {
  try {
    if (missingCommits(path, sql.getMeta.get(COMMIT_COUNT)) === 0) return
    countingCommits(path, sql)(() => markDamaged(sql, ANY_SHARD))
  } catch (cause) {
    throw openingError('check the store', path, cause)
  }
}

/** An open file and the objects that depend on it. A rebuild recreates all of them. */
function partsOf (file: SqliteFile, options: SqliteStoreOptions) {
  const [{ sql, path }, { durability }] = [file, options]
  const atomically = durability === 'sync' ? countingCommits(path, sql) : sql.atomically
  return {
    file,
    atomically,
    settings: new SqliteSettings(file, durability === 'sync', atomically),
    files: filesOf(file, options)
  }
}

function filesOf ({ db, path }: SqliteFile, { limits }: SqliteStoreOptions) {
  // After a damaged log, the file may have surplus pages, which a checkpoint truncates.
  return [new OpenFileGuard(path, () => bytesOfPages(db)),
    new OpenFileGuard(`${path}-wal`, () => limits.maxIdleWalBytes)] as const
}

class SqliteStore implements Store {
  readonly cold: SqliteColdReads
  readonly #options: SqliteStoreOptions
  readonly #path: string
  readonly #limits: Limits
  #parts: ReturnType<typeof partsOf>
  #known: FileContents | undefined
  #isMigrated = false
  /** An estimate of the pages written since the last checkpoint. */
  #walPages = 0

  constructor (file: SqliteFile, options: SqliteStoreOptions) {
    this.#options = { ...options, path: this.#path = file.path }
    this.#limits = options.limits
    this.#parts = partsOf(file, options)
    this.cold = new SqliteColdReads({
      file: () => this.#file,
      contents: () => this.#contents,
      known: () => this.#known,
      setContents: contents => this.#known = contents,
      readAll: () => this.shards(),
      reading: run => this.#opening('read', run),
      writing: run => this.#change(run)
    }, options.limits)
    this.#assertThere('open')
  }

  get #file (): SqliteFile {
    return this.#parts.file
  }

  get #db (): SqliteFile['db'] {
    return this.#parts.file.db
  }

  /** Rebuilds the file if a page is malformed. */
  #checkPages (): void {
    this.#db.pragma('shrink_memory') // otherwise cached pages would hide damage on disk
    if (isSound(this.#file)) return
    this.#assertThere('mend')
    const { db, sql } =
      (this.#parts = partsOf(rebuilt(this.#file, this.#options), this.#options)).file
    this.#known &&= { ...this.#known, db, sql }
  }

  getMeta (name: string): string | undefined {
    return this.#opening('read', () => this.#parts.settings.get(name))
  }

  setMeta (name: string, value: string): void {
    this.#write('write a setting to', () => this.#parts.settings.set(name, value))
  }

  *shards (): Iterable<StoredShard | null> {
    this.#opening('read', () => {
      if (this.cold.isSuspect || !isCheckedAtOpen(this.#file, this.#limits)) this.#checkPages()
    })
    this.cold.search(true)
    const steps = readShards(this.#file, this.#limits, this.#known?.lists, contents => {
      this.#known = contents
    })
    try {
      for (;;) {
        const { done, value } = this.#opening('read', () => steps.next())
        if (done === true) break
        yield value
      }
      this.cold.isSuspect = false
    } finally {
      steps.return() // otherwise an abandoned iteration would leave a table open
    }
  }

  get #contents (): FileContents {
    return this.#known ??= readContents(this.#file, this.#limits)
  }

  async readBlock (shard: number, index: number): Promise<Uint8Array | undefined> {
    return this.readBlockSync(shard, index)
  }

  readonly readBlockSync = (shard: number, index: number): Uint8Array | undefined =>
    this.cold.read(() => {
      const { sql, lists } = this.#contents
      const id = lists.currentOf(shard)[index]
      return id === undefined ? undefined : readBlockRow(sql, shard, id)
    })

  async quarantined (after: number): Promise<QuarantinePage> {
    return this.#guard('read', () => readQuarantine(this.#file.sql, after, this.#limits))
  }

  // The driver is synchronous, which also keeps commits in call order. The method is async so that
  // an error rejects.
  async commit (batch: StoreBatch): Promise<void> {
    this.cold.search(false)
    this.#change(() =>
      this.cold.quarantiningLateDeltas(
        batch,
        () => writeBatch(this.#contents, batch, this.#parts.atomically)
      )
    )
    this.#walPages += pagesOf(batch)
    const wasteful = this.#contents.live.wasteful(this.#limits)
    if (wasteful.length > 0) await this.#maintenance(() => copyLiveDeltas(this.#contents, wasteful))
    if (this.#walPages >= this.#limits.maxWalPages) {
      await this.#maintenance(() => this.#checkpoint())
    }
  }

  /** VACUUM is the only way to clear the free space within pages too. */
  readonly erase = async (): Promise<void> => {
    this.cold.search(true)
    this.#change(() => {
      removeTrail(this.#path)
      removeReplacedFiles(this.#path)
      dropAllDead(this.#contents)
      this.#db.exec('DELETE FROM quarantine')
      this.#db.pragma('temp_store = FILE')
      try {
        this.#db.exec('VACUUM')
      } finally {
        this.#db.pragma('wal_checkpoint(TRUNCATE)')
        this.#parts = { ...this.#parts, files: filesOf(this.#file, this.#options) } // they shrank
      }
    })
  }

  async #maintenance (task: () => void): Promise<void> {
    try {
      await (this.#options.pace ?? runSoon)(() => {
        if (this.#db.open) this.#write('write to', task)
      })
    } catch {
      // The commit itself is stored. Nothing else has changed, and a later commit tries again.
    }
  }

  /** Moves the pages of the write-ahead log into the database. */
  #checkpoint (): void {
    this.#walPages = 0
    extendTrail(this.#path, this.#db.pragma('wal_checkpoint(PASSIVE)'), this.#limits)
  }

  /** Runs a write that an earlier release may be unable to read, and migrates the file first. */
  #change (run: () => void): void {
    this.#write('write to', () => {
      if (!this.#isMigrated) migrate(this.#file)
      this.#isMigrated = true
      run()
    })
  }

  /**
   * Checks the files before the write, which would fill a truncated file with zeros. The check
   * after it records how far the files have grown.
   */
  #write (doing: string, run: () => void): void {
    this.#guard(doing, () => {
      this.#assertThere(doing)
      run()
      this.#assertThere(doing)
    })
  }

  /** @throws StoreError if the written data can no longer be found at the path */
  #assertThere (doing: string): void {
    if (this.#parts.files.some(file => file.check() !== 'whole')) throw this.#lostError(doing)
  }

  #lostError (doing: string): StoreError {
    return new StoreError(
      `cannot ${doing} the store ${this.#path}: the file was removed, replaced or truncated ` +
        'while it was open. Restart the node, which then fetches the data from other replicas. ' +
        'If there are none, first read out what the node still has; an export stops at the ' +
        'first lost shard'
    )
  }

  async close (): Promise<void> {
    if (!this.#db.open) return
    this.cold.stopReading()
    try {
      const [file, log] = this.#parts.files
      const [ofFile, ofLog] = [file.check(), log.check()]
      const lacksPages = ofFile === 'cut' || isLogAlone(this.#path)
      // On close, the driver checkpoints and removes the log. A truncated log would put half a
      // commit into the file. An intact log may have the pages that a truncated file has lost.
      if (ofLog === 'cut') log.withdraw()
      else if (lacksPages && ofLog === 'whole') log.keepDuring(() => this.#db.close())
      if (lacksPages || ofLog === 'cut') throw this.#lostError('close')
      this.#db.pragma('wal_checkpoint(TRUNCATE)')
    } catch (cause) {
      throw storeError('close the store', this.#path, cause)
    } finally {
      this.#db.close()
    }
  }

  /** Guards reads of settings and shards, which happen while a node opens. */
  #opening<T> (doing: string, run: () => T): T {
    return this.#guard(doing, run, openingError)
  }

  #guard<T> (doing: string, run: () => T, errorOf = storeError): T {
    if (!this.#db.open) throw closedError(doing, this.#path)
    try {
      return run()
    } catch (cause) {
      this.cold.isSuspect ||= isCorruption(cause)
      throw errorOf(`${doing} the store`, this.#path, cause)
    }
  }
}
