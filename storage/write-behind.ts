/**
 * The write-behind queue of a cache. The Persister takes deltas, snapshots and cursors, discards
 * those that a later one overwrites, and commits the rest in the background.
 *
 *   delta, block, snapshot, cursor, drop --> PendingWrites --> CommitLoop --> Store
 *                 |
 *                 +--> DeltaLogSizes: when does compacting a shard pay off?
 *
 * The changes of each shard are stored in the order in which they were added. A delta or cursor
 * that a later snapshot, cursor or drop makes unnecessary before its commit is never written.
 *
 * Blobs are not copied, so the caller must not change them afterwards. The caller also opens the
 * store, and closes it after close().
 *
 * A store that ends with its process is never read back. Nothing is written to it, so no compaction
 * ever pays off.
 */
import { backoffMs } from '../engine/async/backoff.js'
import { settledWithin } from '../engine/async/timers.js'
import type { Meter } from '../engine/base/meters.js'
import { messageOf } from '../engine/base/thrown.js'
import { isCurrentSnapshot } from '../engine/blocks/snapshot.js'
import { LazyMap } from '../engine/collections.js'
import { ClosedError, StoreError } from '../engine/errors.js'
import type { Limits } from '../engine/limits.js'
import { UPDATE_FORM } from '../engine/log/update.js'
import type { Ports, Timer, Timers } from '../engine/ports.js'
import type { TimeSlicer } from '../engine/time-slices.js'
import { intervals } from '../engine/timing.js'
import type { Store, StoreBatch, StoredShard } from './store.js'

/**
 * The first backoff before a failed commit is retried. It doubles with every failure, so that a
 * full disk is not hammered.
 */
export const MIN_STORE_RETRY_MS = 100

/** The backoff before a failed write to the store is retried. Failures count from 1. */
export function storeRetryMs (failures: number): number {
  return backoffMs(failures, MIN_STORE_RETRY_MS, intervals.maxStoreRetryMs)
}

/*
 * The deltas, snapshots and cursors that wait to be stored, by shard. Blobs that a later one would
 * overwrite are discarded.
 *
 *   drop      discards everything queued for the shard
 *   snapshot  discards the shard's queued deltas, and its older snapshot with its blocks
 *   block     waits for the next snapshot; index 0 discards the other blocks that wait
 *   delta     goes after everything queued for the shard
 *   cursor    replaces the one of the same shard and consumer group
 *
 * In a StoreBatch, a snapshot also replaces the deltas of its own batch. So deltas that came after
 * a queued snapshot go into a later batch. Cursors come last, so that a cursor is never stored
 * before the data it has seen.
 */

type CommitLimits = Pick<Limits, 'maxCommitBytes' | 'maxCommitBlobs'>

const NOTHING = new Uint8Array(0)

type Mutable<Items extends readonly unknown[]> = Array<Items[number]>

type PendingBlock = StoreBatch['blocks'][number]

interface ShardQueue {
  drop: boolean
  /** The last blocks of the queued snapshot. The store already has the others. */
  blocks: PendingBlock[]
  /** The blocks of a snapshot that is still to come. */
  nextBlocks: PendingBlock[]
  snapshot: Uint8Array | undefined
  /** The deltas after the snapshot, if there is one. */
  deltas: Uint8Array[]
  /** Null deletes the cursor. */
  readonly cursors: LazyMap<string, Uint8Array | null>
}

class PendingWrites {
  /**
   * Rebuilds a queue from the batches of an earlier toBatches() that were not stored, for a retry.
   */
  static fromBatches (batches: readonly StoreBatch[]): PendingWrites {
    const unstored = new PendingWrites()
    for (const { drops, deltas, blocks, snapshots, cursors } of batches) {
      for (const shard of drops) unstored.drop(shard)
      for (const { shard, delta } of deltas) unstored.delta(shard, delta)
      for (const block of blocks) unstored.block(block)
      for (const { shard, snapshot } of snapshots) unstored.snapshot(shard, snapshot)
      for (const { shard, consumerGroup, cursor } of cursors) {
        unstored.cursor(shard, consumerGroup, cursor)
      }
    }
    return unstored
  }

  readonly #shards = new Map<number, ShardQueue>()
  #bytes = 0
  /** The total size of all blocks that compactions have added. */
  blockBytes = 0

  get bytes (): number {
    return this.#bytes
  }

  get isEmpty (): boolean {
    return this.#shards.size === 0
  }

  delta (shard: number, delta: Uint8Array): void {
    this.#queue(shard).deltas.push(delta)
    this.#bytes += delta.length
  }

  block (given: PendingBlock): void {
    const { nextBlocks } = this.#queue(given.shard)
    if (given.index === 0) this.#bytes -= sizeOfBlocks(nextBlocks.splice(0))
    nextBlocks.push(given)
    this.blockBytes += given.block.length
    this.#bytes += given.block.length
  }

  snapshot (shard: number, snapshot: Uint8Array): void {
    const queue = this.#queue(shard)
    this.#bytes += snapshot.length - (queue.snapshot?.length ?? 0) - sizeOf(queue.deltas)
    this.#bytes -= sizeOfBlocks(queue.blocks)
    queue.blocks = queue.nextBlocks.splice(0)
    queue.snapshot = snapshot
    queue.deltas = []
  }

  cursor (shard: number, consumerGroup: string, cursor: Uint8Array | null): void {
    const { cursors } = this.#queue(shard)
    this.#bytes += (cursor?.length ?? 0) - (cursors.get(consumerGroup)?.length ?? 0)
    cursors.set(consumerGroup, cursor)
  }

  drop (shard: number): void {
    const queue = this.#queue(shard)
    this.#bytes -= (queue.snapshot?.length ?? 0) + sizeOf(queue.deltas) +
      sizeOf(queue.cursors.values())
    this.#bytes -= sizeOfBlocks(queue.blocks.splice(0)) + sizeOfBlocks(queue.nextBlocks.splice(0))
    queue.drop = true
    queue.snapshot = undefined
    queue.deltas = []
    queue.cursors.clear()
  }

  deltasOf (shard: number): readonly Uint8Array[] {
    return this.#shards.get(shard)?.deltas ?? []
  }

  /** Whether a snapshot or a drop of the shard is queued. */
  replaces (shard: number): boolean {
    const queue = this.#shards.get(shard)
    return queue !== undefined && (queue.drop || queue.snapshot !== undefined)
  }

  /** Appends the changes of a later queue. `later` must not be used afterwards. */
  append (later: PendingWrites): void {
    for (const [shard, { drop, blocks, snapshot, nextBlocks, deltas, cursors }] of later.#shards) {
      if (drop) this.drop(shard)
      for (const block of blocks) this.block(block)
      if (snapshot !== undefined) this.snapshot(shard, snapshot)
      for (const block of nextBlocks) this.block(block)
      for (const delta of deltas) this.delta(shard, delta)
      for (const [consumerGroup, cursor] of cursors) this.cursor(shard, consumerGroup, cursor)
    }
  }

  /**
   * Returns the whole queue as batches that must be stored in order. A blob larger than
   * limits.maxCommitBytes gets a batch of its own.
   */
  toBatches (limits: CommitLimits): StoreBatch[] {
    if (this.isEmpty) return []
    const batches = new Batches(limits)
    const queues = [...this.#shards]
    for (const [shard, { drop }] of queues) if (drop) batches.last.drops.push(shard)
    for (const [shard, { blocks, snapshot, deltas }] of queues) {
      batches.addBlocks(blocks)
      if (snapshot !== undefined) batches.batchFor(snapshot).snapshots.push({ shard, snapshot })
      else batches.addDeltas(shard, deltas)
    }
    const behind = queues.filter(([, { snapshot, deltas, nextBlocks }]) =>
      snapshot !== undefined && deltas.length + nextBlocks.length > 0
    )
    if (behind.length > 0) batches.begin()
    for (const [shard, { deltas }] of behind) batches.addDeltas(shard, deltas)
    for (const [shard, { cursors }] of queues) {
      for (const [consumerGroup, cursor] of cursors) {
        batches.batchFor(cursor).cursors.push({ shard, consumerGroup, cursor })
      }
    }
    for (const [, { nextBlocks }] of queues) batches.addBlocks(nextBlocks)
    return batches.all
  }

  #queue (shard: number): ShardQueue {
    let queue = this.#shards.get(shard)
    if (queue === undefined) {
      this.#shards.set(
        shard,
        queue = {
          drop: false,
          blocks: [],
          nextBlocks: [],
          snapshot: undefined,
          deltas: [],
          cursors: new LazyMap()
        }
      )
    }
    return queue
  }
}

type MutableBatch = { readonly [Part in keyof StoreBatch]: Mutable<StoreBatch[Part]> }

/** Fills batches up to the commit limits. */
class Batches {
  readonly all: MutableBatch[] = []
  readonly #limits: CommitLimits
  #bytes = 0
  #blobs = 0
  last = this.begin()

  constructor (limits: CommitLimits) {
    this.#limits = limits
  }

  begin (): MutableBatch {
    this.last = { drops: [], deltas: [], blocks: [], snapshots: [], cursors: [] }
    this.all.push(this.last)
    this.#bytes = 0
    this.#blobs = 0
    return this.last
  }

  /**
   * The deltas of one shard are separated only if they exceed a batch. One delta may be a
   * consequence of the previous one, and after a restart between the two it would never be written.
   */
  addDeltas (shard: number, deltas: readonly Uint8Array[]): void {
    this.#makeSpace(sizeOf(deltas), 0)
    for (const delta of deltas) this.#take(delta, 0).deltas.push({ shard, delta })
  }

  addBlocks (blocks: readonly PendingBlock[]): void {
    for (const given of blocks) this.#take(given.block, 0).blocks.push(given)
  }

  /** The last batch, or a new one if this blob would make it too large. */
  batchFor (blob: Uint8Array | null): MutableBatch {
    return this.#take(blob ?? NOTHING, 1)
  }

  #take ({ length }: Uint8Array, blobs: number): MutableBatch {
    this.#makeSpace(length, blobs)
    this.#bytes += length
    this.#blobs += blobs
    return this.last
  }

  #makeSpace (bytes: number, blobs: number): void {
    const { maxCommitBytes, maxCommitBlobs } = this.#limits
    const fits = this.#bytes + bytes <= maxCommitBytes && this.#blobs + blobs <= maxCommitBlobs
    if (!fits && this.#bytes + this.#blobs > 0) this.begin()
  }
}

function sizeOf (blobs: Iterable<Uint8Array | null>): number {
  let bytes = 0
  for (const blob of blobs) bytes += blob?.length ?? 0
  return bytes
}

function sizeOfBlocks (blocks: readonly PendingBlock[]): number {
  return sizeOf(blocks.map(({ block }) => block))
}

/*
 * Commits a queue to a store, one commit at a time: once per interval, or at once if a caller waits
 * or too much has accumulated.
 *
 *   queue --timer, synced, full--> one commit at a time --> Store
 *     ^                                    |
 *     +-- after a failure: back to the front of the queue, and retried with backoff
 *
 * Invariants:
 * - synced() covers everything that was queued before the call. All callers that wait for the same
 *   commit share it. If it fails, they get the error and the data stays queued. Callers that
 *   arrived while it ran get the next attempt.
 * - After a failure no caller bypasses the backoff, so a full disk is not hammered.
 */

export type PersisterEvent =
  | { readonly type: 'store-committed', readonly bytes: number }
  /**
   * `failures` counts consecutive failures, including this one. `retryMs` is null if there is no
   * retry because the persister is closing.
   */
  | {
    readonly type: 'store-commit-failed',
    readonly error: StoreError,
    readonly failures: number,
    readonly retryMs: number | null,
    readonly unstoredBytes: number
  }
  | { readonly type: 'store-recovered', readonly failures: number }

interface CommitLoopOptions {
  readonly store: Pick<Store, 'commit'>
  readonly timers: Timers
  /** Commits are scheduled in time slices, because a store may block the event loop. */
  readonly turns: TimeSlicer
  readonly limits: Limits
  /**
   * The longest time that a change waits to be stored if no caller asks for it, in milliseconds.
   * This is what a killed process may lose.
   */
  readonly storeIntervalMs: number
  readonly onEvent: (event: PersisterEvent) => void
  readonly meter?: Meter | undefined
}

/** After a caller has waited for a commit, others are expected to wait for this many more. */
const AWAITED_COMMITS = 4

interface Commit {
  readonly queue: PendingWrites
  readonly bytes: number
  waiters: Waiters | undefined
}

interface Waiters {
  readonly promise: Promise<void>
  readonly settle: (error: StoreError | undefined) => void
}

/** Bytes of deltas waiting to be stored; a writer that outruns the disk is made to wait here. */
export const MAX_UNSTORED_BYTES = 64 * 1024 * 1024

class CommitLoop {
  /** How often a caller has waited for a commit. */
  waits = 0
  readonly #options: CommitLoopOptions
  #queue = new PendingWrites()
  /** Callers that wait for everything that is in the queue now. */
  #waiters: Waiters | undefined
  #running: Commit | undefined
  /** The outcome of the running commit. It never rejects. */
  #ended: Promise<StoreError | undefined> | undefined
  #timer: { readonly delayMs: number, readonly timer: Timer } | undefined
  /** The number of successful commits. */
  #commits = 0
  /** The number of failed commits since the last successful one. */
  #failures = 0
  /** Up to this number of commits, callers are expected to wait for the next one. */
  #awaitedUntil = -1
  #lastError: StoreError | undefined
  #closed = false
  #closing: Promise<void> | undefined

  constructor (options: CommitLoopOptions) {
    this.#options = options
  }

  get isClosed (): boolean {
    return this.#closed
  }

  /** Lets `change` add something to the next commit. @throws ClosedError */
  protected enqueue (change: (next: PendingWrites) => void): void {
    if (this.#closed) throw new ClosedError('the store')
    change(this.#queue)
    this.#plan()
  }

  /** Bytes that are not durable yet, those of a running commit included. */
  get unstoredBytes (): number {
    return this.#queue.bytes + (this.#running?.bytes ?? 0)
  }

  /** Everything that is not known to be durable, oldest first. */
  protected get unstored (): PendingWrites[] {
    return this.#running === undefined ? [this.#queue] : [this.#running.queue, this.#queue]
  }

  /** Resolves when the running commit has succeeded or failed. Undefined if none is running. */
  get committing (): Promise<unknown> | undefined {
    return this.#running === undefined ? undefined : this.#ended
  }

  /** Whether the last commit has failed. */
  get isFailing (): boolean {
    return this.#failures > 0
  }

  /**
   * The error of the last commit, during the backoff before the next one. That may last seconds.
   */
  get failure (): StoreError | undefined {
    return this.#running === undefined ? this.#lastError : undefined
  }

  /** The number of the commit that will make everything queued so far durable. See isDurable. */
  get lastCommit (): number {
    return this.#commits + (this.#running === undefined ? 0 : 1) + (this.#queue.isEmpty ? 0 : 1)
  }

  /** @param commit an earlier value of `lastCommit` */
  isDurable (commit: number): boolean {
    return this.#commits >= commit || (this.#queue.isEmpty && this.#running === undefined)
  }

  /**
   * Whether more than MAX_UNSTORED_BYTES is queued. A caller that can wait should then await
   * synced() before it adds more. While commits fail, waiting would not help: snapshots replace the
   * queued deltas then, so the queue is bounded by the size of the shards.
   */
  get backlogged (): boolean {
    return this.#failures === 0 && this.unstoredBytes > MAX_UNSTORED_BYTES
  }

  /**
   * Whether a compaction may add more blocks. While commits fail it must, because its snapshot
   * frees space. While callers wait for commits, each commit has about one block, so that they are
   * not delayed for long.
   */
  get takesBlocks (): boolean {
    if (this.#failures > 0) return true
    const { maxCompactAheadBytes, maxBlockBytes } = this.#options.limits
    const isAwaited = this.#waiters !== undefined || this.#commits <= this.#awaitedUntil
    const blockBytes = this.#queue.blockBytes + (this.#running?.queue.blockBytes ?? 0)
    return this.unstoredBytes < maxCompactAheadBytes &&
      (!isAwaited || blockBytes < maxBlockBytes / 2)
  }

  /** Schedules the next commit. A running commit, or the backoff after a failure, comes first. */
  #plan (): void {
    if (this.#closed || this.#running !== undefined || this.#queue.isEmpty) return
    if (this.#failures > 0) {
      this.#arm(storeRetryMs(this.#failures))
      return
    }
    // Even an urgent commit waits for the end of this event loop iteration, so that everything
    // added until then shares it.
    const compactionWaits = this.#queue.blockBytes > 0 && !this.takesBlocks
    const isUrgent = this.#waiters !== undefined || compactionWaits || this.backlogged
    this.#arm(isUrgent ? 0 : this.#options.storeIntervalMs)
  }

  /**
   * Resolves when everything that was queued before the call is durable.
   * @throws StoreError if an attempt to store it failed. The data stays queued and is retried
   */
  async synced (): Promise<void> {
    this.waits++
    this.#awaitedUntil = this.#commits + AWAITED_COMMITS
    if (this.#queue.isEmpty) {
      if (this.#running === undefined) return
      this.#running.waiters ??= createWaiters()
      return this.#running.waiters.promise
    }
    if (this.#closed && this.#running === undefined) throw new ClosedError('the store')
    this.#waiters ??= createWaiters()
    this.#plan()
    return this.#waiters.promise
  }

  /**
   * Stops accepting changes, and commits the queue. The store stays open.
   * @throws StoreError if that failed. Calling it again retries
   */
  close (): Promise<void> {
    this.#closing ??= this.#close().catch((error: unknown) => {
      this.#closing = undefined
      throw error
    })
    return this.#closing
  }

  async #close (): Promise<void> {
    this.#closed = true
    this.#timer?.timer.cancel()
    this.#timer = undefined
    await this.#ended
    const error = this.#queue.isEmpty ? undefined : await this.#start()
    if (error !== undefined) throw error
  }

  #arm (delayMs: number): void {
    if (this.#timer !== undefined) {
      if (this.#timer.delayMs <= delayMs) return
      this.#timer.timer.cancel()
    }
    const timer = this.#options.timers.after(delayMs, () => {
      this.#timer = undefined
      void this.#start()
    })
    this.#timer = { delayMs, timer }
  }

  #start (): Promise<StoreError | undefined> {
    const queue = this.#queue
    const commit: Commit = { queue, bytes: queue.bytes, waiters: this.#waiters }
    this.#queue = new PendingWrites()
    this.#waiters = undefined
    this.#running = commit
    this.#ended = this.#run(queue, commit)
    return this.#ended
  }

  /** Never rejects. A failure is reported to the waiting callers and to onEvent. */
  async #run (queue: PendingWrites, commit: Commit): Promise<StoreError | undefined> {
    const { store, limits, turns, meter } = this.#options
    const begunMs = meter?.begin() ?? 0
    const batches = queue.toBatches(limits)
    let stored = 0
    let error: StoreError | undefined
    try {
      for (const batch of batches) {
        await turns.runWithPriority(() => store.commit(batch))
        stored++
      }
    } catch (cause) {
      error = errorForCallers(cause)
    }
    meter?.end(begunMs)
    this.#running = undefined
    const failuresBefore = this.#failures
    this.#failures = error === undefined ? 0 : failuresBefore + 1
    this.#lastError = error
    if (error === undefined) this.#commits++
    else {
      const again = PendingWrites.fromBatches(batches.slice(stored))
      again.append(this.#queue)
      this.#queue = again
    }
    this.#plan()
    commit.waiters?.settle(error)
    this.#report(commit.bytes, error, failuresBefore)
    return error
  }

  #report (bytes: number, error: StoreError | undefined, failuresBefore: number): void {
    const { onEvent } = this.#options
    if (error === undefined) {
      onEvent({ type: 'store-committed', bytes })
      if (failuresBefore > 0) onEvent({ type: 'store-recovered', failures: failuresBefore })
    } else {
      const pauseMs = this.#closed ? null : storeRetryMs(this.#failures)
      onEvent({
        type: 'store-commit-failed',
        error,
        failures: this.#failures,
        retryMs: pauseMs,
        unstoredBytes: this.unstoredBytes
      })
    }
  }
}

function createWaiters (): Waiters {
  let settle: Waiters['settle'] | undefined
  const promise = new Promise<void>((resolve, reject) => {
    settle = error => error === undefined ? resolve() : reject(error)
  })
  return { promise, settle: error => settle?.(error) }
}

/**
 * Converts the error of a failed commit for callers. Their writes remain in memory and are stored
 * later, so something may have changed, whatever the store says about the batch.
 */
function errorForCallers (cause: unknown): StoreError {
  if (!(cause instanceof StoreError)) {
    return new StoreError(`the store failed in an unexpected way: ${messageOf(cause)}`, cause)
  }
  const { message, retryable, changed } = cause
  return changed === 'maybe' ? cause : new StoreError(message, cause, { retryable })
}

/*
 * Tracks the size of each shard's snapshot and delta log, to decide when a compaction pays off.
 *
 * Writing a snapshot costs about its own size. Compacting whenever the deltas have outgrown the
 * snapshot at most doubles the bytes written, and a restart reads at most twice the bytes it needs.
 * A limit on the number of deltas keeps logs of tiny deltas short. The log of a large shard may be
 * a quarter longer, because the store shares the field layouts that are counted here for each
 * delta.
 *
 * Compacting a small shard alone writes whole pages for its snapshot and for its old block. So if
 * there are many shards, it waits for a neighbour, up to twice limits.minStoredDeltaBytes.
 *
 * Compacting an append-only shard removes nothing, so its log may be longer. It is still bounded,
 * because a few dead entries may be large.
 */

/**
 * A large shard may have one delta per this many bytes. A few hundred do not justify a compaction.
 */
const SNAPSHOT_BYTES_PER_DELTA = 256

/** From this snapshot size on, the delta log may grow to LARGE_DELTA_LOG_SHARE times that size. */
const LARGE_SNAPSHOT_BYTES = 32 * 1024
const LARGE_DELTA_LOG_SHARE = 1.25

/** The snapshots of this many shards lie on about one page of the file. */
const NEIGHBOURS = 32
/** With fewer shards, the snapshots lie on so few pages that compactions share them anyway. */
const MANY_SHARDS = 8 * NEIGHBOURS

/** The delta log of an append-only shard may grow to this multiple of its snapshot ... */
const GROWING_DELTA_LOG_SHARE = 3
/** ... if its deltas have at least this many bytes on average. */
const LARGE_DELTA_BYTES = 1024

/** A large cold shard may have one delta per this many bytes. */
const COLD_BYTES_PER_DELTA = 1024

/**
 * A shard is spilled with at most this share of the cold limit, or it would soon be loaded again.
 */
const LEAVING_DELTA_LOG = 0.5

/** A cold shard is compacted again if this share of it is in late blocks, as after a bulk load. */
const LATE_SHARE = 1 / 8

interface DeltaLog {
  snapshotBytes: number
  deltas: number
  deltaBytes: number
}

/**
 * Bytes of uncompacted deltas or late blocks with which a shard may be evicted. Its first get
 * reads them in 10 ms.
 */
const MAX_EVICTED_LOG_BYTES = 256 * 1024

class DeltaLogSizes {
  readonly #limits: Limits
  /** For a shard without deltas, only the size of its snapshot is kept, as a number. */
  readonly #deltaLogs = new Map<number, DeltaLog | number>()
  /** Bytes of the blocks that wait for their snapshot. */
  readonly #pendingBlockBytes = new Map<number, number>()
  readonly #mustCompact = new Set<number>()
  /**
   * The size of a shard's late blocks, if it is large. A reader keeps them in memory like deltas.
   */
  readonly #late = new Map<number, number>()
  /** The number of deltas in all delta logs, and how many were ever added. */
  deltas = 0
  added = 0

  constructor (limits: Limits) {
    this.#limits = limits
  }

  #of (shard: number): DeltaLog {
    const deltaLog = this.#deltaLogs.get(shard) ?? 0
    return typeof deltaLog === 'number'
      ? { snapshotBytes: deltaLog, deltas: 0, deltaBytes: 0 }
      : deltaLog
  }

  delta (shard: number, bytes: number): void {
    const deltaLog = this.#of(shard)
    if (deltaLog.deltas === 0) this.#deltaLogs.set(shard, deltaLog)
    this.deltas++
    this.added++
    deltaLog.deltas++
    deltaLog.deltaBytes += bytes
  }

  block (shard: number, index: number, bytes: number): void {
    this.#pendingBlockBytes.set(
      shard,
      bytes + (index === 0 ? 0 : this.#pendingBlockBytes.get(shard) ?? 0)
    )
  }

  snapshot (shard: number, bytes: number): void {
    const snapshotBytes = bytes + (this.#pendingBlockBytes.get(shard) ?? 0)
    this.#end(shard)
    this.#deltaLogs.set(shard, snapshotBytes)
  }

  drop (shard: number): void {
    this.#end(shard)
    this.#deltaLogs.delete(shard)
  }

  #end (shard: number): void {
    this.deltas -= this.#of(shard).deltas
    this.#pendingBlockBytes.delete(shard)
    this.#mustCompact.delete(shard)
    this.#late.delete(shard)
  }

  /**
   * Notes that the store has more of the shard than a snapshot and updates, or less. The shard must
   * be compacted before it can be cold.
   */
  needsCompaction (shard: number): void {
    this.#mustCompact.add(shard)
  }

  isPlain (shard: number): boolean {
    return !this.#mustCompact.has(shard)
  }

  hasLateBlocks (shard: number, blocks: number): void {
    const bytes = blocks * this.#limits.maxBlockBytes
    if (bytes > MAX_EVICTED_LOG_BYTES) this.#late.set(shard, bytes)
  }

  /** Whether a resident shard should be compacted before it is spilled. */
  isLongToLeave (shard: number): boolean {
    const { snapshotBytes, deltaBytes } = this.#of(shard)
    return this.coldLength(shard) > LEAVING_DELTA_LOG || this.#late.has(shard) ||
      deltaBytes > Math.min(snapshotBytes, MAX_EVICTED_LOG_BYTES)
  }

  /** The length of a delta log, where 1 is the limit for a cold shard. */
  coldLength (shard: number): number {
    const { snapshotBytes, deltas, deltaBytes } = this.#of(shard)
    const { maxColdDeltas, minStoredDeltaBytes } = this.#limits
    return Math.max(
      deltas / Math.max(maxColdDeltas, snapshotBytes / COLD_BYTES_PER_DELTA),
      deltaBytes / Math.max(minStoredDeltaBytes, snapshotBytes / 2),
      (this.#late.get(shard) ?? 0) > snapshotBytes * LATE_SHARE ? 1 : 0
    )
  }

  /** The stored size of a shard: its snapshot, blocks and delta log. */
  bytesOf (shard: number): number {
    const { snapshotBytes, deltaBytes } = this.#of(shard)
    return snapshotBytes + deltaBytes
  }

  /** The shards around this one, including itself, that may be compacted with it. */
  neighboursToCompact (shard: number): number[] {
    if (this.#deltaLogs.size < MANY_SHARDS) return []
    const first = shard - shard % NEIGHBOURS
    return Array.from({ length: NEIGHBOURS }, (_, i) => first + i)
      .filter(each => this.#isLong(each, this.#limits.minStoredDeltaBytes))
  }

  /** Whether the deltas have outgrown the last snapshot, or are too many. */
  wantsSnapshot (shard: number): boolean {
    const times = this.#deltaLogs.size < MANY_SHARDS ? 1 : 2
    return this.#isLong(shard, this.#limits.minStoredDeltaBytes * times)
  }

  /** Whether the compaction may wait, given that nearly all entries of the shard are live. */
  mayGrow (shard: number): boolean {
    const { snapshotBytes, deltas, deltaBytes } = this.#of(shard)
    const { maxStoredDeltas, minGrowingTailBytes } = this.#limits
    return deltas < maxStoredDeltas && deltaBytes >= deltas * LARGE_DELTA_BYTES &&
      deltaBytes <= Math.max(minGrowingTailBytes, snapshotBytes * GROWING_DELTA_LOG_SHARE)
  }

  #isLong (shard: number, leastBytes: number): boolean {
    const { snapshotBytes, deltas, deltaBytes } = this.#of(shard)
    const paidDeltas = Math.floor(snapshotBytes / SNAPSHOT_BYTES_PER_DELTA)
    const paidBytes = snapshotBytes *
      (snapshotBytes < LARGE_SNAPSHOT_BYTES ? 1 : LARGE_DELTA_LOG_SHARE)
    return deltas >= Math.max(this.#limits.maxStoredDeltas, paidDeltas) ||
      deltaBytes > Math.max(leastBytes, paidBytes)
  }
}

export class Persister extends CommitLoop {
  readonly deltaLogs: DeltaLogSizes
  readonly isReadBack: boolean

  constructor (options: CommitLoopOptions & { readonly isReadBack?: boolean }) {
    super(options)
    this.deltaLogs = new DeltaLogSizes(options.limits)
    this.isReadBack = options.isReadBack ?? true
  }

  protected override enqueue (change: (next: PendingWrites) => void): void {
    super.enqueue(this.isReadBack ? change : () => {})
  }

  /** Records the sizes of a shard's stored blobs, as read at startup. */
  restored (stored: StoredShard): void {
    this.deltaLogs.drop(stored.shard)
    stored.blocks.forEach(({ length }, index) => this.deltaLogs.block(stored.shard, index, length))
    if (stored.snapshot !== null) this.deltaLogs.snapshot(stored.shard, stored.snapshot.length)
    if (stored.snapshot !== null && !isCurrentSnapshot(stored.snapshot)) {
      this.deltaLogs.needsCompaction(stored.shard)
    }
    for (const delta of stored.deltas) this.#noteDelta(stored.shard, delta)
  }

  delta (shard: number, delta: Uint8Array): void {
    this.enqueue(unstored => unstored.delta(shard, delta))
    if (this.isReadBack) this.#noteDelta(shard, delta)
  }

  #noteDelta (shard: number, delta: Uint8Array): void {
    this.deltaLogs.delta(shard, delta.length)
    if (delta[0] !== UPDATE_FORM) this.deltaLogs.needsCompaction(shard)
  }

  /** The last deltas of a shard, which the store may still lack. */
  unstoredDeltas (shard: number): Uint8Array[] {
    return this.unstored.flatMap(queue => queue.deltasOf(shard))
  }

  /** Whether the store may lack any change of a shard. */
  hasUnstored (shard: number): boolean {
    return this.unstored.some(queue => queue.replaces(shard) || queue.deltasOf(shard).length > 0)
  }

  /** Whether the store may lack the last snapshot of a shard, or its drop. */
  isReplacing (shard: number): boolean {
    return this.unstored.some(queue => queue.replaces(shard))
  }

  /** Queues a block for the shard's next snapshot. Indexes count from 0 for each snapshot. */
  block (shard: number, index: number, block: Uint8Array): void {
    this.enqueue(unstored => unstored.block({ shard, index, block }))
    this.deltaLogs.block(shard, index, block.length)
  }

  snapshot (shard: number, snapshot: Uint8Array): void {
    this.enqueue(unstored => unstored.snapshot(shard, snapshot))
    this.deltaLogs.snapshot(shard, snapshot.length)
  }

  cursor (shard: number, consumerGroup: string, cursor: Uint8Array | null): void {
    this.enqueue(unstored => unstored.cursor(shard, consumerGroup, cursor))
  }

  drop (shard: number): void {
    this.enqueue(unstored => unstored.drop(shard))
    this.deltaLogs.drop(shard)
  }

  /** The shards that are cheap to compact together with this one. */
  neighboursToCompact (shard: number): number[] {
    return this.deltaLogs.neighboursToCompact(shard)
  }

  /** See DeltaLogSizes.bytesOf. */
  bytesOf (shard: number): number {
    return this.deltaLogs.bytesOf(shard)
  }

  /** See DeltaLogSizes.mayGrow. */
  mayGrow (shard: number): boolean {
    return this.deltaLogs.mayGrow(shard)
  }

  /** Whether the shard's stored and queued deltas are worth compacting into a new snapshot. */
  wantsSnapshot (shard: number): boolean {
    return this.deltaLogs.wantsSnapshot(shard)
  }
}

/*
 * Backpressure for fetches. The network is faster than the disk, and writes would have to wait
 * behind fetched data that is not stored yet.
 */

export class StoreBackpressure {
  /** Once the store has failed or timed out, the fetch does not wait for it again. */
  #keepsUp = true

  constructor (
    private readonly context: { readonly limits: Limits, readonly ports: Ports },
    private readonly persister: Pick<Persister, 'unstoredBytes' | 'synced'>
  ) {}

  get isAhead (): boolean {
    return this.#keepsUp && this.persister.unstoredBytes > this.context.limits.maxDiffReplyBytes
  }

  async wait (): Promise<void> {
    let isStored = false
    const stored = this.persister.synced().then(() => isStored = true)
    await settledWithin(stored, this.context.ports.timers, intervals.maxStoreRetryMs)
    this.#keepsUp = isStored
  }
}
