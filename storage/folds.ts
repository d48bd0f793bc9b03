/**
 * The shards that are to be stored anew. They are folded one after the other, some blocks with each
 * flush (engine/blocks/fold.ts).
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
import { ShardFold, coldBlockBytes, folding } from '../engine/blocks/fold.js'
import type { Limits } from '../engine/limits.js'
import type { Shard } from '../engine/shard.js'
import { onlyIfResident, ColdShardError } from './residency/residency.js'
import type { ShardTable } from './residency/shard-table.js'
import type { TombstonePageReader } from './tombstone-pages.js'
import type { Persister } from './write-behind/persister.js'
import { finish, type Steps } from '../engine/steps.js'

/** With 2, the late blocks of a snapshot are at most about as large as its others. */
const DUE_PER_DELTA_BYTE = 2
/** Of the bytes that are due, a flush makes this share however late it is: they cannot pile up. */
const LEAST_SHARE = 0.25

/** A shard has only grown while it has logged at most so many entries for each live one. */
const LOGGED_PER_LIVE = 1.125

/** After so many flushes in which nobody has waited for a commit, unhurried folds go on. */
const CALM_FLUSHES = 4
/** They make a block in one of so many flushes in any case. */
const FLUSHES_PER_UNHURRIED_BLOCK = 32

export interface FoldsOptions {
  readonly table: ShardTable
  readonly persister: Persister
  readonly limits: Limits
  /** There is something to do: flush within the flush interval. */
  readonly onPending: () => void
  /** The compacted tombstones of a shard could not be read, so its fold was put off. */
  readonly onFailed: (error: unknown) => void
  readonly pageReader: Pick<TombstonePageReader, 'prefetch'> | undefined
}

export class Folds {
  readonly #options: FoldsOptions
  /** In the order in which they came; with its fold, where that is under way. */
  readonly #wanted = new Map<number, ShardFold | undefined>()
  /** Each with whether it has something to fold. */
  readonly #held = new Map<number, boolean>()
  /** Each with the number of works that it waits for. */
  readonly #paused = new Map<number, number>()
  /** The long ones that only save disk space. */
  readonly #unhurried = new Set<number>()
  /** By shard, its latest fold, while that has tombstone pages which are not durable yet. */
  readonly #unstored = new Map<number, ShardFold>()
  /** By shard, the bytes of the tombstone pages that were loaded for its fold. */
  readonly #loaded = new Map<number, number>()
  /** By shard, the callers of `afterNext`. */
  readonly #waiters = new Map<number, PromiseWithResolvers<boolean>>()
  /** Below 0 after a block that was larger than what was due. */
  #dueBytes = 0
  /** The persister's count of waits at the last flush, and the flushes since it has changed. */
  #waits = 0
  #calmFlushes = Infinity
  #flushes = 0

  constructor (options: FoldsOptions) {
    this.#options = options
  }

  get isIdle (): boolean {
    return this.#wanted.size === 0
  }

  /** Until its fold ends, the shard must not collect tombstones or retire incarnations. */
  isUnderWay (shard: number): boolean {
    return this.#wanted.get(shard) !== undefined
  }

  /** Whether a fold of the shard waits, is under way, or is kept back. */
  concerns (shard: number): boolean {
    return this.#wanted.has(shard) || this.#held.has(shard) || this.#paused.has(shard)
  }

  /** The shard is to be stored anew. Asks for a flush: on a node that only merges no write does. */
  soon (shard: number): void {
    this.#unhurried.delete(shard)
    if (this.#held.has(shard)) this.#held.set(shard, true)
    if (this.#wanted.has(shard) || this.#held.has(shard)) return
    this.#wanted.set(shard, undefined)
    this.#options.onPending()
  }

  /** Folds the shard from the start. @returns false if that fold is not made after all */
  afterNext (shard: number): Promise<boolean> {
    if (!this.#options.persister.isReadBack) return Promise.resolve(true)
    if (this.#held.has(shard)) return Promise.resolve(false)
    this.restart(shard)
    this.soon(shard)
    return this.#waiters.getOrInsertComputed(shard, () => Promise.withResolvers()).promise
  }

  /** Something waits for the fold of the shard, if it has one. */
  hurry (shard: number): void {
    this.#unhurried.delete(shard)
  }

  /** Only `now` folds the shard, until it is released (journals.ts). */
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

  /** No flush folds the shard meanwhile. @returns ends the pause, and is to be called once */
  pause (shard: number): () => void {
    this.#paused.set(shard, (this.#paused.get(shard) ?? 0) + 1)
    return () => {
      const left = (this.#paused.get(shard) ?? 0) - 1
      if (left > 0) this.#paused.set(shard, left)
      else this.#paused.delete(shard)
    }
  }

  /** The floor of a shard has risen: a fold that is under way has to begin anew. */
  restart (shard: number): void {
    if (this.isUnderWay(shard)) this.#wanted.set(shard, undefined)
  }

  /** The shard's stored deltas have grown by so many bytes, perhaps beyond its snapshot. */
  grown (shard: number, bytes: number): void {
    this.#dueBytes = this.isIdle ? 0 : this.#dueBytes + bytes * DUE_PER_DELTA_BYTE
    const { persister, table } = this.#options
    if (this.#wanted.has(shard) || !persister.wantsSnapshot(shard)) return
    if (persister.mayGrow(shard) && hasOnlyGrown(onlyIfResident(table.at(shard)))) return
    for (const each of [shard, ...persister.neighboursToFold(shard)]) {
      const isNew = !this.#wanted.has(each)
      if (isNew) this.soon(each)
      const isLarge = persister.bytesOf(each) > this.#options.limits.maxFoldAheadBytes
      if (isNew && isLarge && this.#wanted.has(each)) this.#unhurried.add(each)
    }
  }

  /** Folds a whole shard at once: its next delta would not continue what is stored. */
  now (found: Shard): void {
    finish(this.whole(found))
  }

  /** The same in steps, for a shard that is paused. The store gets nothing before the last. */
  *whole (found: Shard): Steps {
    const { persister, limits } = this.#options
    const { shard } = found
    if (this.#options.table.isSpilled(shard)) throw new ColdShardError(shard) // an excerpt
    this.#wanted.set(shard, undefined)
    const fold = this.#begin(found)
    const { snapshot, blocks } = yield* folding(found, limits, fold)
    blocks.forEach((block, index) => persister.block(shard, index, block))
    persister.snapshot(shard, snapshot)
    this.#releaseWhenStored(found, fold)
    if (this.#held.has(shard)) this.#held.set(shard, false)
    this.forget(shard, true)
  }

  #begin (found: Shard, indexedBytes?: number): ShardFold {
    this.#unstored.delete(found.shard) // this fold replaces those pages
    return new ShardFold(found, this.#options.limits, indexedBytes)
  }

  /** A shard keeps its compacted tombstones in memory until the store can give them back. */
  #releaseWhenStored (found: Shard, fold: ShardFold): void {
    const [{ persister }, { shard }, { archive, pages }] = [this.#options, found, fold]
    if (pages === undefined || !persister.isReadBack) return
    this.#unstored.set(shard, fold)
    const end = (isStored: boolean): void => {
      if (this.#unstored.get(shard) !== fold) return
      this.#unstored.delete(shard)
      if (isStored) found.releaseArchive(archive, pages)
    }
    persister.synced().then(() => end(true), () => end(false))
  }

  /**
   * @param isOver asked after each block
   * @returns false when blocks are due that there was no time for
   */
  work (isOver: () => boolean): boolean {
    const { persister, limits } = this.#options
    const leastBytes = Math.max(0, this.#dueBytes) * LEAST_SHARE
    const unhurriedBytes = this.#unhurriedBytes()
    let shards = 0
    let madeBytes = 0
    for (const shard of this.#wanted.keys()) {
      const mayGoOn = (): boolean =>
        this.#dueBytes > 0 || !this.#unhurried.has(shard) || madeBytes < unhurriedBytes
      if (!mayGoOn() && this.#unhurried.size === this.#wanted.size) return true
      if (this.#paused.has(shard) || !mayGoOn()) continue
      if (this.#waitsForMemory(shard)) {
        if (!this.#unhurried.has(shard)) {
          for (const other of this.#loaded.keys()) this.hurry(other)
        }
        continue
      }
      if (shards++ >= limits.maxSnapshotsPerFlush) break
      while (this.#wanted.has(shard) && !this.#paused.has(shard) && mayGoOn()) {
        if (madeBytes > leastBytes && isOver()) return this.#dueBytes <= 0
        const hasRoom = persister.takesBlocks && madeBytes < limits.maxCommitBytes
        if (this.#dueBytes <= 0 && !hasRoom) return true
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
      onlyIfResident(table.at(shard))?.floor.archive.pages !== undefined &&
      this.#loaded.values().reduce((sum, bytes) => sum + bytes) >= limits.maxLoadedTombstoneBytes
  }

  /** How many bytes of blocks this flush may make for unhurried folds. 1 allows a single block. */
  #unhurriedBytes (): number {
    const { waits, isFailing } = this.#options.persister
    this.#calmFlushes = waits === this.#waits ? this.#calmFlushes + 1 : 0
    this.#waits = waits
    if (isFailing || this.#calmFlushes >= CALM_FLUSHES) return Infinity
    return Number(++this.#flushes % FLUSHES_PER_UNHURRIED_BLOCK === 0)
  }

  /** @returns the bytes of the block. */
  #step (shard: number): number {
    const { table, persister, limits } = this.#options
    const found = onlyIfResident(table.at(shard))
    if (found === undefined) {
      this.forget(shard)
      return 0
    }
    if (!this.isUnderWay(shard) && found.floor.archive.pages !== undefined) {
      this.#loaded.set(shard, found.floor.archive.pages.size * ROW_BYTES)
      void this.#loadArchive(found).finally(this.pause(shard))
      return 0
    }
    const fold = this.#wanted.get(shard) ??
      this.#begin(
        found,
        table.spills ? coldBlockBytes(persister.bytesOf(shard), limits) : undefined
      )
    this.#wanted.set(shard, fold)
    const { index, block, snapshot } = fold.step()
    persister.block(shard, index, block)
    if (this.#dueBytes > 0) this.#dueBytes -= block.length
    if (snapshot !== null) {
      persister.snapshot(shard, snapshot)
      persister.tails.hasLateBlocks(shard, fold.lateBlocks)
      this.#releaseWhenStored(found, fold)
      this.forget(shard, true)
    }
    return block.length
  }

  /** Reads the tombstone pages of the last snapshot, without blocking the event loop. */
  async #loadArchive (found: Shard): Promise<void> {
    const [{ table, limits, pageReader, onFailed }, { shard }] = [this.#options, found]
    try {
      for (let pages; (pages = found.floor.archive.pages) !== undefined;) {
        await pageReader?.prefetch(shard, pages, limits.maxTombstonePagesPerStep)
        if (onlyIfResident(table.at(shard)) !== found) return
        found.loadArchivePages()
      }
    } catch (error) {
      this.forget(shard) // its next delta asks again
      onFailed(error)
    }
  }

  forget (shard: number, isFolded = false): void {
    this.#waiters.get(shard)?.resolve(isFolded)
    this.#waiters.delete(shard)
    this.#unhurried.delete(shard)
    this.#loaded.delete(shard)
    this.#wanted.delete(shard)
  }
}

function hasOnlyGrown (shard: Shard | undefined): boolean {
  return shard !== undefined && shard.loggedEntries <= shard.liveEntries * LOGGED_PER_LIVE
}
