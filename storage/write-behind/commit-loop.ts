/**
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

import { messageOf } from '../../engine/base/thrown.js'
import type { Meter } from '../../engine/calls/meters.js'
import { ClosedError, StoreError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Timer, Timers } from '../../engine/ports.js'
import { storeRetryMs } from '../../engine/timing.js'
import type { TimeSlicer } from '../../engine/turns.js'
import type { Store } from '../store.js'
import { PendingWrites } from './unstored.js'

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

export interface CommitLoopOptions {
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

export class CommitLoop {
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
   * Whether more than limits.maxUnstoredBytes is queued. A caller that can wait should then await
   * synced() before it adds more. While commits fail, waiting would not help: snapshots replace the
   * queued deltas then, so the queue is bounded by the size of the shards.
   */
  get backlogged (): boolean {
    return this.#failures === 0 && this.unstoredBytes > this.#options.limits.maxUnstoredBytes
  }

  /**
   * Whether a compaction may add more blocks. While commits fail it must, because its snapshot
   * frees space. While callers wait for commits, each commit has about one block, so that they are
   * not delayed for long.
   */
  get takesBlocks (): boolean {
    if (this.#failures > 0) return true
    const { maxFoldAheadBytes, maxBlockBytes } = this.#options.limits
    const isAwaited = this.#waiters !== undefined || this.#commits <= this.#awaitedUntil
    const blockBytes = this.#queue.blockBytes + (this.#running?.queue.blockBytes ?? 0)
    return this.unstoredBytes < maxFoldAheadBytes && (!isAwaited || blockBytes < maxBlockBytes / 2)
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
