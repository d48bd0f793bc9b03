/**
 * A Store in one SQLite file per node and cache.
 *
 *   commit   one transaction in the write-ahead log. 'async' survives a killed process and, after a
 *            power failure, may have lost the last commits, never one from the middle. 'sync' also
 *            survives the power failure and pays one fsync per commit.
 *            Commits that the log has lost are damage (commit-count.ts).
 *   shards   reading/read-shards.ts, which also sets damage aside. Before that, a file with a
 *            malformed page is made again (reading/rebuild.ts).
 *   locking  exclusive from open to close; the operating system releases it when the process dies.
 *
 * Free pages are reused by later commits. Only `erase` gives them back to the file system.
 */

import { StoreError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { bytesOfPages, isLogAlone, type SqliteFile } from './sqlite-file.js'
import { closedError, openingError, storeError } from './sqlite-errors.js'
import { pagesOf } from './wal-pages.js'
import { extendTrail, removeTrail } from './files/page-trail.js'
import { OpenFileGuard } from './same-file.js'
import { SqliteSettings } from './sqlite-settings.js'
import { checkSqliteOptions, runSoon, type SqliteStoreOptions } from './sqlite-options.js'
import { readBlockRow } from './blocks/block-table.js'
import { COMMIT_COUNT, countingCommits, missingCommits } from './commit-count.js'
import { markDamaged, readQuarantine } from './reading/quarantine.js'
import { openCheckedFile, isCheckedAtOpen, isCorruption, isSound, rebuilt,
  removeReplacedFiles } from './reading/rebuild.js'
import { readContents, readShards } from './reading/read-shards.js'
import { copyLiveDeltas, dropAllDead, writeBatch, type FileContents } from './sqlite-contents.js'
import { ANY_SHARD, type QuarantinePage, type Store, type StoreBatch,
  type StoredShard } from '../store.js'
import { SqliteColdReads } from './cold/sqlite-cold-reads.js'
import { migrate } from './reading/migrations.js'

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
    if (this.#walPages >= this.#limits.maxWalPages) await this.#maintenance(() => this.#checkpoint())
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
    if (this.#parts.files.some(file => file.look() !== 'whole')) throw this.#lostError(doing)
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
      const [ofFile, ofLog] = [file.look(), log.look()]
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
