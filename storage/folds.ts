/**
 * The shards that are to be stored again. They are folded one after the other, some blocks with
 * each flush (engine/blocks/fold.ts).
 *
 *   wanted --its turn--> under way --the last block--> stored
 *
 * A fold has to overtake the writers of its shard, while the deltas of the shards behind it pile
 * up. So each byte of a delta makes two bytes of blocks due, and these do not wait for the store.
 * Beyond that, a fold goes as fast as the store takes its blocks. But a long one that only saves
 * disk space holds back while callers wait for commits, because it would delay each of them.
 *
 * A shard becomes cold only with nothing to fold, so shards that are not in memory are passed over.
 */
import { ROW_BYTES } from '../engine/archive/table.js'
import { ShardCompaction, coldBlockBytes, compactInSteps } from '../engine/blocks/fold.js'
import type { Limits } from '../engine/limits.js'
import type { Shard } from '../engine/shard.js'
import { onlyIfResident, ColdShardError } from './residency/residency.js'
import type { ShardTable } from './residency/shard-table.js'
import type { TombstonePageReader } from './tombstone-pages.js'
import type { Persister } from './write-behind/persister.js'
import { finish, type Steps } from '../engine/steps.js'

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
  readonly persister: Persister
  readonly limits: Limits
  /** Requests a flush within the flush interval. */
  readonly onPending: () => void
  /** Called if a shard's compacted tombstones could not be read. Its compaction is postponed. */
  readonly onFailed: (error: unknown) => void
  readonly pageReader: Pick<TombstonePageReader, 'prefetch'> | undefined
}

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

  /** Until `release`, only `now` compacts the shard (journals.ts). */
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
      const isLarge = persister.bytesOf(each) > this.#options.limits.maxFoldAheadBytes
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
    const { table, limits } = this.#options
    return this.#loaded.size > 0 && !this.#loaded.has(shard) && !this.isUnderWay(shard) &&
      onlyIfResident(table.at(shard))?.horizon.archive.pages !== undefined &&
      this.#loaded.values().reduce((sum, bytes) => sum + bytes) >= limits.maxLoadedTombstoneBytes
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
        table.spills ? coldBlockBytes(persister.bytesOf(shard), limits) : undefined
      )
    this.#wanted.set(shard, compaction)
    const { index, block, snapshot } = compaction.step()
    persister.block(shard, index, block)
    if (this.#dueBytes > 0) this.#dueBytes -= block.length
    if (snapshot !== null) {
      persister.snapshot(shard, snapshot)
      persister.tails.hasLateBlocks(shard, compaction.lateBlocks)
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
