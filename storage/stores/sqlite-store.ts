/**
 * A Store in one SQLite file per node and cache.
 *
 *   commit   one transaction in the write-ahead log. 'async' survives a killed process and, after a
 *            power failure, may have lost the last commits, never one from the middle. 'sync' also
 *            survives the power failure and pays one fsync per commit.
 *   shards   the deltas of all shards first, a row at a time: they lie in the order in which they
 *            were committed (live-deltas.ts). Then one shard after the other, without an open read,
 *            so that damage can be set aside.
 *   locking  exclusive from open to close; the operating system releases it when the process dies.
 *
 * Out of scope: giving free pages back to the file system. They are reused by later commits.
 */

import { StoreError } from '../../engine/errors.js'
import { isBytes } from '../../engine/checks/plain.js'
import type { Limits } from '../../engine/limits.js'
import { openSqliteFile, type FoldedRow, type SqliteFile } from './sqlite-file.js'
import { closedError, openingError, storeError } from './sqlite-errors.js'
import { pagesOf } from './wal-pages.js'
import { mendOrder } from './row-order.js'
import { SameFile } from './same-file.js'
import { SqliteSettings } from './sqlite-settings.js'
import { checkSqliteOptions, inLaterTurn, type Pacer,
  type SqliteStoreOptions } from './sqlite-options.js'
import { wholePlaces, type CommitRow } from './commit-row.js'
import { LiveDeltas } from './live-deltas.js'
import { readCommit } from './read-commit.js'
import type { Store, StoreBatch, StoredShard } from '../store.js'
import { cursorChecksum, inspectShard, placeChecksum, snapshotChecksum } from './stored-blobs.js'
import type { DeltaRow, Inspection } from './stored-blobs.js'

/**
 * @throws StoreError when the file is open elsewhere, is not ours, is from a newer version, or
 * cannot be read or written; nothing was changed then. TypeError naming the option that cannot be
 */
export function openSqliteStore (options: SqliteStoreOptions): Store {
  checkSqliteOptions(options)
  const file = openSqliteFile(options)
  try {
    return new SqliteStore(file, options)
  } catch (error) {
    file.db.close()
    throw error
  }
}

const NOTHING = new Uint8Array()

class SqliteStore implements Store {
  readonly #file: SqliteFile
  readonly #sql: SqliteFile['sql']
  readonly #db: SqliteFile['db']
  readonly #path: string
  #known: LiveDeltas | undefined
  readonly #settings: SqliteSettings
  readonly #limits: Limits
  readonly #pace: Pacer
  /** The file, and its write-ahead log, which SQLite keeps while the file is open. */
  readonly #files: readonly SameFile[]
  /** Pages written since the last checkpoint, about. */
  #walPages = 0

  constructor (file: SqliteFile, options: SqliteStoreOptions) {
    const { durability = 'async', limits, pace = inLaterTurn } = options
    const { db, path, sql } = this.#file = file
    this.#db = db
    this.#path = path
    this.#sql = sql
    this.#settings = new SqliteSettings(file, durability === 'sync')
    this.#limits = limits
    this.#pace = pace
    this.#files = [new SameFile(path), new SameFile(`${path}-wal`)]
    this.#assertThere('open')
  }

  getMeta (name: string): string | undefined {
    return this.#opening('read', () => this.#settings.get(name))
  }

  setMeta (name: string, value: string): void {
    this.#guard('write a setting to', () => this.#settings.set(name, value))
  }

  *shards (): Iterable<StoredShard | null> {
    /** Blobs of which nobody knows any more whose they were. They count with the first shard. */
    let astray = yield* mendOrder(
      this.#file,
      step => this.#opening('read', step),
      this.#limits
    )
    const folded: FoldedRow[] = []
    for (const page of this.#folded()) {
      folded.push(...page)
      yield null
    }
    const live = new LiveDeltas(folded)
    const tails = new Map<number, DeltaRow[]>()
    let after = -1
    for (;;) {
      const row = this.#opening('read', () => readCommit(this.#file, after, this.#limits))
      if (row === undefined) break
      astray += row.damaged
      live.found(row)
      for (const { shard, ...delta } of live.ofRow(row)) {
        const tail = tails.get(shard)
        if (tail === undefined) tails.set(shard, [delta])
        else tail.push(delta)
      }
      after = row.id
      yield null
    }
    this.#known = live
    for (const { shard, folded: upTo, checksum, isGone } of folded) {
      if (isGone === 0 || checksum === snapshotChecksum(NOTHING, shard, upTo)) continue
      // It was a snapshot once. The deltas behind it are lost with it.
      live.folded(shard, this.#opening('read', () => this.#putSnapshot(shard, null)))
      tails.delete(shard)
      astray++
    }
    const shards = this.#opening(
      'read',
      () => new Set([...tails.keys(), ...this.#sql.shardsOfCursors.all()])
    )
    for (const { shard, isGone } of folded) if (isGone === 0) shards.add(shard)
    if (astray > 0 && shards.size === 0) shards.add(0)
    for (const shard of [...shards].sort((a, b) => a - b)) {
      const deltas = (tails.get(shard) ?? []).sort((a, b) => a.seq - b.seq)
      tails.delete(shard)
      const inspection = this.#opening('read', () => this.#inspect(shard, deltas))
      const { stored } = inspection
      if (stored.damaged > 0) {
        yield null // a caller that reads ahead stops here: it may never hand this shard on
        this.#opening('read', () => this.#setAside(inspection, deltas))
      }
      yield { ...stored, damaged: stored.damaged + astray }
      astray = 0
    }
  }

  /** A page at a time: each row lies on a page of the file of its own. */
  *#folded (): Generator<readonly FoldedRow[], void, undefined> {
    for (let after = -1;;) {
      const page = this.#opening('read', () => this.#sql.folded.all(after))
      const last = page[page.length - 1]
      if (last === undefined) return
      after = last.shard
      yield page
    }
  }

  /** Read from the file where nobody has read the shards. */
  get #live (): LiveDeltas {
    if (this.#known === undefined) {
      const live = new LiveDeltas([...this.#folded()].flat())
      for (const { id, places } of this.#sql.places.iterate()) {
        live.found({ id, places: wholePlaces(places) })
      }
      this.#known = live
    }
    return this.#known
  }

  // The driver is synchronous, and that also keeps commits in the order of the calls. Async, so
  // that an error rejects.
  async commit (batch: StoreBatch): Promise<void> {
    this.#guard('write to', () => {
      this.#write(batch)
      this.#assertThere('write to')
    })
    this.#walPages += pagesOf(batch)
    const wasteful = this.#live.wasteful(this.#limits)
    if (wasteful.length > 0) await this.#upkeep(() => this.#copyRests(wasteful))
    if (this.#walPages >= this.#limits.maxWalPages) await this.#upkeep(() => this.#checkpoint())
  }

  #write (batch: StoreBatch): void {
    const sql = this.#sql
    const live = this.#live
    const { dead } = live
    const replaced = new Set(batch.snapshots.map(({ shard }) => shard))
    const deltas = batch.deltas.filter(({ shard }) => !replaced.has(shard))
    const row = deltas.length === 0 ? undefined : live.next(deltas, batch.drops)
    const folded = new Map<number, number>()
    this.#db.transaction(() => {
      // First: a store that is full has room only for as much as goes.
      for (const id of dead) sql.dropCommit.run(id)
      for (const { shard } of batch.snapshots) sql.dropSnapshot.run(shard)
      for (const shard of batch.drops) {
        folded.set(shard, this.#putSnapshot(shard, null))
        sql.dropCursors.run(shard)
      }
      for (const { shard, snapshot } of batch.snapshots) {
        folded.set(shard, this.#putSnapshot(shard, snapshot))
      }
      if (row !== undefined) sql.putCommit.run(row.id, row.places, row.data)
      for (const { shard, consumerGroup, cursor } of batch.cursors) {
        if (cursor === null) {
          sql.dropCursor.run(shard, consumerGroup)
          continue
        }
        const checksum = cursorChecksum(cursor, shard, consumerGroup)
        sql.putCursor.run(shard, consumerGroup, cursor, checksum)
      }
    })()
    for (const [shard, upTo] of folded) live.folded(shard, upTo)
    if (row !== undefined) live.found(row)
    live.deleted(dead)
  }

  /**
   * @param snapshot null for a shard that has none, or was dropped
   * @returns its number, for LiveDeltas.folded
   */
  #putSnapshot (shard: number, snapshot: Uint8Array | null): number {
    const live = this.#live
    const folded = snapshot === null ? live.nextDropOf(shard) : live.lastOf(shard) + 1
    if (folded === 0) return 0
    const checksum = snapshotChecksum(snapshot ?? NOTHING, shard, folded)
    const place = placeChecksum(shard, folded, checksum)
    this.#sql.putSnapshot.run(shard, folded, checksum, place, snapshot)
    return folded
  }

  async #upkeep (piece: () => void): Promise<void> {
    try {
      await this.#pace(() => {
        if (this.#db.open) piece()
      })
    } catch {
      // The commit itself is stored. The rest is as it was, and a later commit comes back to it.
    }
  }

  /** Copies what is live in these rows into one, and deletes them. */
  #copyRests (ids: readonly number[]): void {
    const sql = this.#sql
    const live = this.#live
    const rows: CommitRow[] = []
    for (const id of ids) {
      const row = sql.readCommit.get(id - 1)
      const isWhole = row?.id === id && isBytes(row.data) && wholePlaces(row.places) === row.places
      if (isWhole) rows.push(row)
      else live.damaged(id)
    }
    if (rows.length < ids.length) return
    const copy = live.copyOf(rows)
    this.#db.transaction(() => {
      sql.putCommit.run(copy.id, copy.places, copy.data)
      for (const id of ids) sql.dropCommit.run(id)
    })()
    live.copied(ids, copy)
  }

  /** Moves the pages of the write-ahead log into the database. */
  #checkpoint (): void {
    this.#walPages = 0
    this.#db.pragma('wal_checkpoint(PASSIVE)')
  }

  /** @throws StoreError when what was written cannot be found at the path any more */
  #assertThere (doing: string): void {
    if (this.#files.every(({ isThere }) => isThere)) return
    throw new StoreError(
      `cannot ${doing} the store ${this.#path}: the file was removed or replaced while it was ` +
        'open. Restart the node; it fetches what other nodes have'
    )
  }

  async close (): Promise<void> {
    if (!this.#db.open) return
    try {
      this.#db.pragma('wal_checkpoint(TRUNCATE)')
    } catch (cause) {
      throw storeError('close the store', this.#path, cause)
    } finally {
      this.#db.close()
    }
  }

  #inspect (shard: number, deltas: readonly DeltaRow[]): Inspection {
    const sql = this.#sql
    return inspectShard({
      shard,
      folded: this.#live.foldedOf(shard),
      snapshot: sql.snapshot.get(shard),
      deltas,
      cursors: sql.cursors.all(shard)
    })
  }

  /**
   * Sets aside the damaged blobs, and the deltas behind them: left in place, these would pass for a
   * continuation of the intact ones. Those before them are stored again, under new numbers.
   */
  #setAside (
    { stored, snapshotLost, deltasKept, consumerGroupsLost }: Inspection,
    deltas: readonly DeltaRow[]
  ): void {
    const sql = this.#sql
    const live = this.#live
    const { shard, snapshot } = stored
    const isWhole = !snapshotLost && deltasKept === deltas.length
    const kept = isWhole || snapshotLost ? [] : stored.deltas.map(delta => ({ shard, delta }))
    const row = kept.length === 0 ? undefined : live.next(kept, [shard])
    let folded = 0
    this.#db.transaction(() => {
      if (snapshotLost) sql.keepSnapshot.run(shard)
      for (const { seq, data, checksum } of deltas.slice(deltasKept)) {
        sql.keepDelta.run(shard, seq, data, checksum)
      }
      for (const consumerGroup of consumerGroupsLost) {
        sql.keepCursor.run(shard, consumerGroup)
        sql.dropCursor.run(shard, consumerGroup)
      }
      sql.trimQuarantine.run(this.#limits.maxQuarantinedBlobs)
      if (!isWhole) folded = this.#putSnapshot(shard, snapshot)
      if (row !== undefined) sql.putCommit.run(row.id, row.places, row.data)
    })()
    if (!isWhole) live.folded(shard, folded)
    if (row !== undefined) live.found(row)
  }

  /** Settings and shards are read while a node opens. */
  #opening<T> (doing: string, run: () => T): T {
    return this.#guard(doing, run, openingError)
  }

  #guard<T> (doing: string, run: () => T, errorOf = storeError): T {
    if (!this.#db.open) throw closedError(doing, this.#path)
    try {
      return run()
    } catch (cause) {
      throw errorOf(`${doing} the store`, this.#path, cause)
    }
  }
}
