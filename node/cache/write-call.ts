/**
 * A WriteCall tracks one API call, which may consist of thousands of writes. Its promise is created
 * only if it is requested or a write fails.
 *
 * Invariants:
 * - The promise settles once, when all writes have finished.
 * - Its error says that nothing changed, or that the writes were applied, only if that is true of
 *   every write.
 */
import { asError } from '../../engine/base/thrown.js'
import { asPartialFailure } from '../../engine/calls/all-of.js'
import type { Meter } from '../../engine/calls/meters.js'
import { MillpondError, OutcomeUnknownError } from '../../engine/errors.js'
import type { TimeSlicer } from '../../engine/turns.js'
import { countsTwice, type Write } from '../../engine/write/write.js'
import { TAKEN } from '../../replication/writes/local-writes.js'
import type { WriteCaller } from '../../replication/writes/outgoing-write.js'
import type { FlushEpoch } from './write-account.js'
import type { IsRetried } from './write-options.js'

export interface WriteCallContext {
  readonly name: string
  /**
   * Calls that do no work also yield to the event loop, because a loop may repeat them until they
   * succeed.
   */
  readonly turns: Pick<TimeSlicer, 'giveWay'>
  /** Called for each write that fails after the call has returned, whether or not it is awaited. */
  readonly onWriteFailed: (cache: string, key: string, error: unknown) => void
  /** Called for each write that reaches its write concern. */
  readonly onSettled?: () => void
  /** Measures the duration of each write. */
  readonly meter?: Meter | undefined
}

export class WriteCall implements WriteCaller {
  readonly #context: WriteCallContext
  readonly #epoch: FlushEpoch
  readonly #isRetried: IsRetried | undefined
  readonly #begunMs: number
  #promise: Promise<void> | undefined
  #resolve: ((outcome?: Promise<void>) => void) | undefined
  #onDone: (() => void) | undefined
  #onFailed: ((error: unknown) => void) | undefined
  #left = 0
  #error: Error | undefined
  #mayHaveChanged = false

  constructor (context: WriteCallContext, epoch: FlushEpoch, isRetried?: IsRetried) {
    this.#context = context
    this.#epoch = epoch
    this.#isRetried = isRetried
    this.#begunMs = context.meter?.begin() ?? 0
  }

  /** The promise for the caller. Read it only after all writes are sent. */
  get done (): Promise<void> {
    return this.#promise ??= this.#left === 0
      ? Promise.resolve()
      : new Promise(resolve => this.#resolve = resolve)
  }

  /** Like `done.then`, but creates no promise for a call that succeeds on another node. */
  listen (onDone: () => void, onFailed: (error: unknown) => void): void {
    if (this.#left === 0) void this.done.then(onDone)
    this.#onDone = onDone
    this.#onFailed = onFailed
  }

  /** Call it before each write is sent. No write fails synchronously. */
  begun (): void {
    this.#left++
    this.#epoch.begun()
  }

  /** Settles the write with the outcome of the promise. */
  follow (write: Write, taken: Promise<unknown>): void {
    if (taken === TAKEN) return this.settled()
    void taken.then(() => this.settled(), (thrown: unknown) => this.failed(write, thrown))
  }

  settled (): void {
    this.#mayHaveChanged = true
    this.#context.onSettled?.()
    this.#epoch.settled()
    this.#ended()
  }

  failed (write: Write, thrown: unknown): void {
    const error = withUnknownOutcome(write, thrown)
    // The caller need not await the promise, because an event and the next flush also report the
    // failure.
    if (this.#error === undefined) this.done.catch((rejection: unknown) => this.#onFailed?.(rejection))
    if (this.#error === undefined || urgencyOf(error) > urgencyOf(this.#error)) this.#error = error
    this.#mayHaveChanged ||= !(error instanceof MillpondError) || error.changed !== 'no'
    if (this.#isRetried?.(error) === true) this.#epoch.settled()
    else this.#epoch.failed(write.key, error)
    this.#ended()
    this.#context.onWriteFailed(this.#context.name, write.key, error)
  }

  #ended (): void {
    this.#context.meter?.end(this.#begunMs)
    if (--this.#left > 0) return
    if (this.#error === undefined) this.#onDone?.()
    this.#resolve?.(this.#error && this.#reject(this.#error))
  }

  async #reject (failure: Error): Promise<never> {
    await this.#context.turns.giveWay(0) // the call may have used up its time slice
    throw this.#mayHaveChanged && failure instanceof MillpondError
      ? asPartialFailure(failure, 'other parts of the call may have been written')
      : failure
  }
}

/**
 * Ranks the errors of a call. A write that may be missing matters most, especially if a retry can
 * fix it.
 */
function urgencyOf (error: Error): number {
  if (!(error instanceof MillpondError)) return 1
  return error.changed === 'yes' ? 0 : error.retryable ? 2 : 1
}

/**
 * A write that may have taken effect is safe to retry, unless it is an increment without an id or a
 * position. Such an increment fails with OutcomeUnknownError.
 */
function withUnknownOutcome (write: Write, error: unknown): Error {
  if (
    !countsTwice(write) || !(error instanceof MillpondError) || error.changed !== 'maybe' ||
    error instanceof OutcomeUnknownError
  ) return asError(error)
  return new OutcomeUnknownError(write.key, error)
}
