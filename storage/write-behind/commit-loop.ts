/**
 * Commits a queue to a store, one commit at a time: once per interval, or at once when a caller
 * waits or too much has gathered.
 *
 *   queue --timer, synced, full--> one commit at a time --> Store
 *     ^                                    |
 *     +-- after a failure, in front -------+
 *         again after a growing pause
 *
 * Invariants:
 * - synced() covers everything that was queued before the call. All callers that wait for the same
 *   commit share it. When it fails they are told, the data stays queued, and callers that came
 *   while it ran get the next attempt.
 * - After a failure no caller is served faster than the pause between attempts: a full disk is not
 *   hammered on.
 */

import { messageOf } from '../../engine/base/thrown.js'
import type { Meter } from '../../engine/calls/meters.js'
import { ClosedError, StoreError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Timer, Timers } from '../../engine/ports.js'
import { storeRetryMs } from '../../engine/timing.js'
import type { Turns } from '../../engine/turns.js'
import type { Store } from '../store.js'
import { Unstored } from './unstored.js'

export type PersisterEvent =
  | { readonly type: 'store-committed', readonly bytes: number }
  /**
   * `failures`: in a row, this one included. `retryMs`: null when it is not tried again because the
   * persister closes.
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
  /** A store may keep the event loop waiting while it commits. */
  readonly turns: Turns
  readonly limits: Limits
  /**
   * The longest that something waits to be stored when no caller asks for it, in milliseconds: what
   * a killed process may lose.
   */
  readonly storeIntervalMs: number
  readonly onEvent: (event: PersisterEvent) => void
  readonly meter?: Meter | undefined
}

/** A caller who has waited for a commit is likely to be followed by others for so many. */
const AWAITED_COMMITS = 4

interface Commit {
  readonly queue: Unstored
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
  #queue = new Unstored()
  /** Callers that wait for everything that is in the queue now. */
  #waiters: Waiters | undefined
  #running: Commit | undefined
  /** Of the running commit; never rejects. */
  #ended: Promise<StoreError | undefined> | undefined
  #timer: { readonly delayMs: number, readonly timer: Timer } | undefined
  /** Commits that did not fail. */
  #commits = 0
  /** Commits that failed since the last one that did not. */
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
  protected enqueue (change: (next: Unstored) => void): void {
    if (this.#closed) throw new ClosedError('the store')
    change(this.#queue)
    this.#plan()
  }

  /** Bytes that are not durable yet, those of a running commit included. */
  get unstoredBytes (): number {
    return this.#queue.bytes + (this.#running?.bytes ?? 0)
  }

  /** All that is not known to be durable, the oldest first. */
  protected get unstored (): Unstored[] {
    return this.#running === undefined ? [this.#queue] : [this.#running.queue, this.#queue]
  }

  /** Resolves when the running commit has ended, in whatever way. Undefined if none runs. */
  get committing (): Promise<unknown> | undefined {
    return this.#running === undefined ? undefined : this.#ended
  }

  /** Whether the last commit has failed. */
  get isFailing (): boolean {
    return this.#failures > 0
  }

  /** The error of the last commit while the next one has to wait, for seconds maybe. */
  get failure (): StoreError | undefined {
    return this.#running === undefined ? this.#lastError : undefined
  }

  /** The number of the commit that brings all that is queued now to disk: for isDurable. */
  get lastCommit (): number {
    return this.#commits + (this.#running === undefined ? 0 : 1) + (this.#queue.isEmpty ? 0 : 1)
  }

  /** @param commit a `lastCommit` of before */
  isDurable (commit: number): boolean {
    return this.#commits >= commit || (this.#queue.isEmpty && this.#running === undefined)
  }

  /**
   * More than limits.maxUnstoredBytes is waiting: a caller that can wait before it hands in more
   * awaits synced() first. While commits fail, waiting would be of no use: snapshots take the place
   * of deltas then, and what waits is bounded by what the shards hold.
   */
  get backlogged (): boolean {
    return this.#failures === 0 && this.unstoredBytes > this.#options.limits.maxUnstoredBytes
  }

  /**
   * Whether a fold may hand in more. While commits fail it must: its snapshot makes room. While
   * callers wait for commits, these have about one block each, so that none waits long behind them.
   */
  get takesBlocks (): boolean {
    if (this.#failures > 0) return true
    const { maxFoldAheadBytes, maxBlockBytes } = this.#options.limits
    const isAwaited = this.#waiters !== undefined || this.#commits <= this.#awaitedUntil
    const blockBytes = this.#queue.blockBytes + (this.#running?.queue.blockBytes ?? 0)
    return this.unstoredBytes < maxFoldAheadBytes && (!isAwaited || blockBytes < maxBlockBytes / 2)
  }

  /**
   * Sees to it that the queue gets its commit. The end of a running commit, or the pause after a
   * failure, comes first.
   */
  #plan (): void {
    if (this.#closed || this.#running !== undefined || this.#queue.isEmpty) return
    if (this.#failures > 0) {
      this.#arm(storeRetryMs(this.#failures))
      return
    }
    // An urgent commit still waits for the end of this turn of the event loop: everything that is
    // handed in until then shares it.
    const foldWaits = this.#queue.blockBytes > 0 && !this.takesBlocks
    const isUrgent = this.#waiters !== undefined || foldWaits || this.backlogged
    this.#arm(isUrgent ? 0 : this.#options.storeIntervalMs)
  }

  /**
   * Resolves when everything that was queued before the call is durable.
   * @throws StoreError when an attempt to store it failed; it stays queued and is tried again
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
   * Takes nothing more, and stores the queue. The store stays open.
   * @throws StoreError when that failed; calling it again tries again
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
    this.#queue = new Unstored()
    this.#waiters = undefined
    this.#running = commit
    this.#ended = this.#run(queue, commit)
    return this.#ended
  }

  /** Never rejects: a failure is told to the callers that wait, and to onEvent. */
  async #run (queue: Unstored, commit: Commit): Promise<StoreError | undefined> {
    const { store, limits, turns, meter } = this.#options
    const begunMs = meter?.begin() ?? 0
    const batches = queue.toBatches(limits)
    let stored = 0
    let error: StoreError | undefined
    try {
      for (const batch of batches) {
        await turns.runAhead(() => store.commit(batch))
        stored++
      }
    } catch (cause) {
      error = toldAs(cause)
    }
    meter?.end(begunMs)
    this.#running = undefined
    const failuresBefore = this.#failures
    this.#failures = error === undefined ? 0 : failuresBefore + 1
    this.#lastError = error
    if (error === undefined) this.#commits++
    else {
      const again = Unstored.fromBatches(batches.slice(stored))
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
 * The error of a failed commit as callers are told it. Their writes stand in memory, and are stored
 * later: whatever the store says of the batch, something may have changed.
 */
function toldAs (cause: unknown): StoreError {
  if (!(cause instanceof StoreError)) {
    return new StoreError(`the store failed in an unexpected way: ${messageOf(cause)}`, cause)
  }
  const { message, retryable, changed } = cause
  return changed === 'maybe' ? cause : new StoreError(message, cause, { retryable })
}
