/**
 * Compaction of resident shards, and the tombstone GC that triggers it. A compaction rewrites a
 * shard as a new snapshot, which replaces its delta log. Shards are compacted one after the other,
 * a few blocks with each flush (engine/blocks/compaction.ts).
 *
 *   queued --> running --the last block--> stored
 *
 * A compaction has to outpace the writers of its shard, while deltas pile up for the shards queued
 * behind it. So each byte of a delta makes two bytes of blocks due, and these do not wait for the
 * store. Beyond that, a compaction runs as fast as the store accepts its blocks. A long one that
 * only saves disk space has low priority: it slows down while callers wait for commits, because it
 * would delay each of them.
 *
 * A shard becomes cold only with no compaction pending, so shards that are not in memory are
 * skipped.
 */
import type { StateVector } from '../engine/base/state-vector.js'
import { coldBlockBytes, compactInSteps, isWorthPages,
  ShardCompaction } from '../engine/blocks/compaction.js'
import type { Limits } from '../engine/limits.js'
import type { Shard } from '../engine/shard.js'
import { finish, type Steps } from '../engine/time-slices.js'
import { hasRowsPurgedBefore, mostRows, ROW_BYTES,
  rowsInMemory } from '../engine/tombstones/archive.js'
import type { CollectOptions, Retention } from '../engine/tombstones/purge-rules.js'
import { ColdShardError, onlyIfResident } from './residency.js'
import type { ShardTable } from './shard-table.js'
import type { TombstonePageReader } from './tombstone-pages.js'
import type { Persister } from './write-behind.js'

/** With a factor of 2, the late blocks of a snapshot are at most about as large as its others. */
const DUE_PER_DELTA_BYTE = 2
/** A flush writes this share of the due bytes even if its time is up, so they cannot pile up. */
const MIN_DUE_SHARE = 0.25

/** A shard counts as append-only while it has logged at most this many entries per live entry. */
const LOGGED_PER_LIVE = 1.125

/**
 * Low-priority compactions resume after this many flushes in which no caller waited for a commit.
 */
const CALM_FLUSHES = 4
/** A low-priority compaction writes at least one block in this many flushes. */
const FLUSHES_PER_LOW_PRIORITY_BLOCK = 32

export interface CompactionSchedulerOptions {
  readonly table: ShardTable
  /** Whether some shards are cold, or are about to be. */
  readonly spills: () => boolean
  readonly persister: Persister
  readonly limits: Limits
  /** Requests a flush within the flush interval. */
  readonly onPending: () => void
  /** Called if a shard's compacted tombstones could not be read. Its compaction is postponed. */
  readonly onFailed: (error: unknown) => void
  readonly pageReader: Pick<TombstonePageReader, 'prefetch'> | undefined
}

/** Once compactions have loaded so many bytes of compacted tombstones, further ones wait. */
const MAX_LOADED_TOMBSTONE_BYTES = 16 * 1024 * 1024

export class CompactionScheduler {
  readonly #options: CompactionSchedulerOptions
  /** The shards to compact, in order of arrival. The value is set once the compaction has begun. */
  readonly #wanted = new Map<number, ShardCompaction | undefined>()
  /** Shards held by a journal, each with whether it needs a compaction when it is released. */
  readonly #held = new Map<number, boolean>()
  /** Paused shards, each with its number of pauses. */
  readonly #paused = new Map<number, number>()
  /** Long compactions that only save disk space. */
  readonly #lowPriority = new Set<number>()
  /** By shard, its latest compaction, while the tombstone pages of that are not durable yet. */
  readonly #unstored = new Map<number, ShardCompaction>()
  /** By shard, the bytes of the tombstone pages that were loaded for its compaction. */
  readonly #loaded = new Map<number, number>()
  /** By shard, the callers of `afterNext`. */
  readonly #waiters = new Map<number, PromiseWithResolvers<boolean>>()
  /** Negative after a block that was larger than the bytes due. */
  #dueBytes = 0
  /** The persister's count of waits at the last flush, and the flushes since it last changed. */
  #waits = 0
  #calmFlushes = Infinity
  #flushes = 0

  constructor (options: CompactionSchedulerOptions) {
    this.#options = options
  }

  get isIdle (): boolean {
    return this.#wanted.size === 0
  }

  /** Until its compaction ends, the shard must not purge tombstones or retire incarnations. */
  isUnderWay (shard: number): boolean {
    return this.#wanted.get(shard) !== undefined
  }

  /** Whether a compaction of the shard is queued, running, held or paused. */
  isPending (shard: number): boolean {
    return this.#wanted.has(shard) || this.#held.has(shard) || this.#paused.has(shard)
  }

  /**
   * Queues a compaction. It requests a flush, because on a node that only merges, no write does.
   */
  soon (shard: number): void {
    this.#lowPriority.delete(shard)
    if (this.#held.has(shard)) this.#held.set(shard, true)
    if (this.#wanted.has(shard) || this.#held.has(shard)) return
    this.#wanted.set(shard, undefined)
    this.#options.onPending()
  }

  /** Compacts the shard from the start. @returns false if that compaction is abandoned */
  afterNext (shard: number): Promise<boolean> {
    if (!this.#options.persister.isReadBack) return Promise.resolve(true)
    if (this.#held.has(shard)) return Promise.resolve(false)
    this.restart(shard)
    this.soon(shard)
    return this.#waiters.getOrInsertComputed(shard, () => Promise.withResolvers()).promise
  }

  /**
   * Raises the priority of the shard's compaction, if it has one, because something waits for it.
   */
  hurry (shard: number): void {
    this.#lowPriority.delete(shard)
  }

  /** Until `release`, only `now` compacts the shard (long-merges.ts). */
  hold (shard: number): void {
    this.#held.set(shard, true)
    this.forget(shard)
  }

  isHeld (shard: number): boolean {
    return this.#held.has(shard)
  }

  release (shard: number): void {
    const isWanted = this.#held.get(shard) === true
    this.#held.delete(shard)
    if (isWanted) this.soon(shard)
  }

  /**
   * Keeps flushes from compacting the shard. @returns a function that ends the pause; call it once
   */
  pause (shard: number): () => void {
    this.#paused.set(shard, (this.#paused.get(shard) ?? 0) + 1)
    return () => {
      const left = (this.#paused.get(shard) ?? 0) - 1
      if (left > 0) this.#paused.set(shard, left)
      else this.#paused.delete(shard)
    }
  }

  /** Restarts a running compaction, which is needed after the shard's GC horizon has risen. */
  restart (shard: number): void {
    if (this.isUnderWay(shard)) this.#wanted.set(shard, undefined)
  }

  /**
   * Notes that the shard's delta log has grown by `bytes`, and queues a compaction if one pays off.
   */
  grown (shard: number, bytes: number): void {
    this.#dueBytes = this.isIdle ? 0 : this.#dueBytes + bytes * DUE_PER_DELTA_BYTE
    const { persister, table } = this.#options
    if (this.#wanted.has(shard) || !persister.wantsSnapshot(shard)) return
    if (persister.mayGrow(shard) && isAppendOnly(onlyIfResident(table.at(shard)))) return
    for (const each of [shard, ...persister.neighboursToCompact(shard)]) {
      const isNew = !this.#wanted.has(each)
      if (isNew) this.soon(each)
      const isLarge = persister.bytesOf(each) > this.#options.limits.maxCompactAheadBytes
      if (isNew && isLarge && this.#wanted.has(each)) this.#lowPriority.add(each)
    }
  }

  /** Compacts a whole shard at once. Use it if the next delta would not continue what is stored. */
  now (found: Shard): void {
    finish(this.whole(found))
  }

  /** Like `now`, in steps, for a paused shard. The store gets nothing before the last step. */
  *whole (found: Shard): Steps {
    const { persister, limits } = this.#options
    const { shard } = found
    // it is a partial shard
    if (this.#options.table.isSpilled(shard)) throw new ColdShardError(shard)
    this.#wanted.set(shard, undefined)
    const compaction = this.#begin(found)
    const { snapshot, blocks } = yield* compactInSteps(found, limits, compaction)
    blocks.forEach((block, index) => persister.block(shard, index, block))
    persister.snapshot(shard, snapshot)
    this.#releaseWhenStored(found, compaction)
    if (this.#held.has(shard)) this.#held.set(shard, false)
    this.forget(shard, true)
  }

  #begin (found: Shard, indexedBytes?: number): ShardCompaction {
    this.#unstored.delete(found.shard) // this compaction replaces those pages
    return new ShardCompaction(found, this.#options.limits, indexedBytes)
  }

  /**
   * A shard keeps its compacted tombstones in memory until they can be read back from the store.
   */
  #releaseWhenStored (found: Shard, compaction: ShardCompaction): void {
    const [{ persister }, { shard }, { archive, pages }] = [this.#options, found, compaction]
    if (pages === undefined || !persister.isReadBack) return
    this.#unstored.set(shard, compaction)
    const end = (isStored: boolean): void => {
      if (this.#unstored.get(shard) !== compaction) return
      this.#unstored.delete(shard)
      if (isStored) found.releaseArchive(archive, pages)
    }
    persister.synced().then(() => end(true), () => end(false))
  }

  /**
   * Continues the queued compactions.
   * @param isOver checked after each block
   * @returns false if the time ran out while blocks were still due
   */
  work (isOver: () => boolean): boolean {
    const { persister, limits } = this.#options
    const leastBytes = Math.max(0, this.#dueBytes) * MIN_DUE_SHARE
    const lowPriorityBytes = this.#lowPriorityBytes()
    let shards = 0
    let madeBytes = 0
    for (const shard of this.#wanted.keys()) {
      const mayContinue = (): boolean =>
        this.#dueBytes > 0 || !this.#lowPriority.has(shard) || madeBytes < lowPriorityBytes
      if (!mayContinue() && this.#lowPriority.size === this.#wanted.size) return true
      if (this.#paused.has(shard) || !mayContinue()) continue
      if (this.#waitsForMemory(shard)) {
        if (!this.#lowPriority.has(shard)) {
          for (const other of this.#loaded.keys()) this.hurry(other)
        }
        continue
      }
      if (shards++ >= limits.maxSnapshotsPerFlush) break
      while (this.#wanted.has(shard) && !this.#paused.has(shard) && mayContinue()) {
        if (madeBytes > leastBytes && isOver()) return this.#dueBytes <= 0
        const hasCapacity = persister.takesBlocks && madeBytes < limits.maxCommitBytes
        if (this.#dueBytes <= 0 && !hasCapacity) return true
        madeBytes += this.#step(shard)
      }
    }
    this.#dueBytes = Math.min(0, this.#dueBytes)
    return true
  }

  /** Without a bound, all shards could have their tombstone pages in memory at once. */
  #waitsForMemory (shard: number): boolean {
    const { table } = this.#options
    return this.#loaded.size > 0 && !this.#loaded.has(shard) && !this.isUnderWay(shard) &&
      onlyIfResident(table.at(shard))?.horizon.archive.pages !== undefined &&
      this.#loaded.values().reduce((sum, bytes) => sum + bytes) >= MAX_LOADED_TOMBSTONE_BYTES
  }

  /** How many bytes this flush may write for low-priority compactions. 1 allows a single block. */
  #lowPriorityBytes (): number {
    const { waits, isFailing } = this.#options.persister
    this.#calmFlushes = waits === this.#waits ? this.#calmFlushes + 1 : 0
    this.#waits = waits
    if (isFailing || this.#calmFlushes >= CALM_FLUSHES) return Infinity
    return Number(++this.#flushes % FLUSHES_PER_LOW_PRIORITY_BLOCK === 0)
  }

  /** Writes the next block. @returns its size in bytes */
  #step (shard: number): number {
    const { table, persister, limits } = this.#options
    const found = onlyIfResident(table.at(shard))
    if (found === undefined) {
      this.forget(shard)
      return 0
    }
    if (!this.isUnderWay(shard) && found.horizon.archive.pages !== undefined) {
      this.#loaded.set(shard, found.horizon.archive.pages.size * ROW_BYTES)
      void this.#loadArchive(found).finally(this.pause(shard))
      return 0
    }
    const compaction = this.#wanted.get(shard) ??
      this.#begin(
        found,
        this.#options.spills() ? coldBlockBytes(persister.bytesOf(shard), limits) : undefined
      )
    this.#wanted.set(shard, compaction)
    const { index, block, snapshot } = compaction.step()
    persister.block(shard, index, block)
    if (this.#dueBytes > 0) this.#dueBytes -= block.length
    if (snapshot !== null) {
      persister.snapshot(shard, snapshot)
      persister.deltaLogs.hasLateBlocks(shard, compaction.lateBlocks)
      this.#releaseWhenStored(found, compaction)
      this.forget(shard, true)
    }
    return block.length
  }

  /** Reads the tombstone pages of the last snapshot, without blocking the event loop. */
  async #loadArchive (found: Shard): Promise<void> {
    const [{ table, limits, pageReader, onFailed }, { shard }] = [this.#options, found]
    try {
      for (let pages; (pages = found.horizon.archive.pages) !== undefined;) {
        await pageReader?.prefetch(shard, pages, limits.maxTombstonePagesPerStep)
        if (onlyIfResident(table.at(shard)) !== found) return
        found.loadArchivePages()
      }
    } catch (error) {
      this.forget(shard) // the shard's next delta queues it again
      onFailed(error)
    }
  }

  forget (shard: number, isCompacted = false): void {
    this.#waiters.get(shard)?.resolve(isCompacted)
    this.#waiters.delete(shard)
    this.#lowPriority.delete(shard)
    this.#loaded.delete(shard)
    this.#wanted.delete(shard)
  }
}

function isAppendOnly (shard: Shard | undefined): boolean {
  return shard !== undefined && shard.loggedEntries <= shard.liveEntries * LOGGED_PER_LIVE
}

/*
 * Tombstone GC for one shard (SPEC S13). Each step is stored as a purge record in the delta log.
 * The shard is compacted afterwards only if that frees enough space.
 *
 * Invariant: no compaction of the shard is running while its tombstones are purged.
 */

/** A compaction may write at most this many bytes for each byte that it frees. */
const WRITTEN_PER_FREED = 3
/**
 * A compaction may write at most this many bytes for each byte of compacted tombstones that it
 * moves out of memory: `busy` while more tombstones are being purged, and `idle` afterwards.
 */
const WRITTEN_PER_PAGED = { busy: 8, idle: 128 }

export interface TombstoneGcParts {
  readonly table: ShardTable
  readonly compactions: CompactionScheduler
  readonly persister: Persister
}

/**
 * Purges tombstones in steps, and stops early if the shard leaves memory. A caller that abandons
 * the steps must call `return`.
 * @returns how many tombstones were purged; 0 if it stopped early
 * @throws ColdShardError
 */
export function* purgingTombstones (
  { table, compactions, persister }: TombstoneGcParts,
  shard: number,
  options: CollectOptions
): Steps<number> {
  if (table.isInSplit(shard)) return 0 // the parent's cursors already belong to its children
  if (compactions.isUnderWay(shard)) {
    compactions.hurry(shard)
    return 0 // the next round tries again
  }
  const found = table.withRecords(shard)
  if (found === undefined) return 0
  const resume = compactions.pause(shard)
  try {
    const steps = found.collecting(options, purge => persister.delta(shard, purge))
    const collected = yield* table.whileResident(found, steps)
    if (collected === undefined || collected.dropped === 0) return 0
    const bytes = collected.liveBytes + mostRows(found.horizon.archive) * ROW_BYTES
    const freesDisk = bytes <= (persister.bytesOf(shard) - bytes) * WRITTEN_PER_FREED
    if (freesDisk || freesMemory(found, persister, WRITTEN_PER_PAGED.busy)) compactions.soon(shard)
    else compactions.grown(shard, 0)
    return collected.dropped
  } finally {
    resume()
  }
}

function freesMemory (found: Shard, persister: Persister, writtenPerPaged: number): boolean {
  const rows = rowsInMemory(found.horizon.archive)
  return found.readsPages && persister.isReadBack && isWorthPages(rows, found.limits) &&
    persister.bytesOf(found.shard) <= rows * ROW_BYTES * writtenPerPaged
}

/**
 * Removes a resident shard's compacted tombstones whose retention has ended, and moves the others
 * to disk.
 * @param isIdle whether the shard has no tombstones to purge in this round
 * @throws StoreError
 */
export function* archiveMaintenance (
  { table, compactions, persister }: TombstoneGcParts,
  shard: number,
  { due, before }: Retention,
  isIdle: boolean
): Steps {
  const found = onlyIfResident(table.at(shard))
  if (found === undefined || table.isInSplit(shard) || compactions.isPending(shard)) return
  if (hasRowsPurgedBefore(found.horizon.archive, due)) {
    const resume = compactions.pause(shard)
    try {
      yield* table.whileResident(found, found.forgetting(before))
    } finally {
      resume()
    }
    if (onlyIfResident(table.at(shard)) === found) compactions.soon(shard)
  } else if (isIdle && freesMemory(found, persister, WRITTEN_PER_PAGED.idle)) {
    compactions.soon(shard)
  }
}

/**
 * Removes from a shard's state vector the incarnations that have no live entries, and whose entries
 * every replica has seen.
 * @returns whether there were any
 */
export function retireIncarnations (
  table: ShardTable,
  compactions: CompactionScheduler,
  shard: number,
  stable: StateVector,
  inUse: ReadonlySet<number>
): boolean {
  if (compactions.isUnderWay(shard) || table.isSpilled(shard) || table.isInSplit(shard)) {
    return false
  }
  const retired = table.withRecords(shard)?.retire(stable, inUse) ?? []
  if (retired.length > 0) compactions.soon(shard)
  return retired.length > 0
}
