/**
 * One call of the program, with one write or thousands. Each write that ends counts down. The
 * call's one promise is made only where it is asked for, or a write fails.
 *
 *   invariants   the promise settles once, when all writes have ended
 *                its error says that nothing changed, or that the writes stand, only where that is
 *                true of every write
 */
import { asError } from '../../engine/base/thrown.js'
import { besides } from '../../engine/calls/all-of.js'
import type { Meter } from '../../engine/calls/meters.js'
import { MillpondError, OutcomeUnknownError } from '../../engine/errors.js'
import type { Turns } from '../../engine/turns.js'
import { countsTwice, type Write } from '../../engine/write/write.js'
import { TAKEN } from '../../replication/writes/local-writes.js'
import type { WriteCaller } from '../../replication/writes/outgoing-write.js'
import type { WriteAccount } from './write-account.js'
import type { IsRetried } from './write-options.js'

export interface WriteCallContext {
  readonly name: string
  /** Calls that end without any work give way too: a loop may repeat them until they succeed. */
  readonly turns: Pick<Turns, 'giveWay'>
  /** Told of writes that failed after the call returned, whether or not somebody awaits them. */
  readonly onWriteFailed: (cache: string, key: string, error: unknown) => void
  /** Told of each write that has reached its write concern. */
  readonly onSettled?: () => void
  /** Told of each write how long it took. */
  readonly meter?: Meter | undefined
}

export class WriteCall implements WriteCaller {
  readonly #context: WriteCallContext
  readonly #account: WriteAccount
  readonly #isRetried: IsRetried | undefined
  readonly #begunMs: number
  #promise: Promise<void> | undefined
  #resolve: ((outcome?: Promise<void>) => void) | undefined
  #onDone: (() => void) | undefined
  #onFailed: ((error: unknown) => void) | undefined
  #left = 0
  #error: Error | undefined
  #mayHaveChanged = false

  constructor (context: WriteCallContext, account: WriteAccount, isRetried?: IsRetried) {
    this.#context = context
    this.#account = account
    this.#isRetried = isRetried
    this.#begunMs = context.meter?.begin() ?? 0
  }

  /** For the program, once all writes are sent. */
  get done (): Promise<void> {
    return this.#promise ??= this.#left === 0
      ? Promise.resolve()
      : new Promise(resolve => this.#resolve = resolve)
  }

  /** As `done.then`, without any promise for a call that succeeds elsewhere. */
  listen (onDone: () => void, onFailed: (error: unknown) => void): void {
    if (this.#left === 0) void this.done.then(onDone)
    this.#onDone = onDone
    this.#onFailed = onFailed
  }

  /** Before each write is sent. None fails within the call. */
  begun (): void {
    this.#left++
    this.#account.begun()
  }

  /** The write ends as the promise does. */
  follow (write: Write, taken: Promise<unknown>): void {
    if (taken === TAKEN) return this.settled()
    void taken.then(() => this.settled(), (thrown: unknown) => this.failed(write, thrown))
  }

  settled (): void {
    this.#mayHaveChanged = true
    this.#context.onSettled?.()
    this.#account.settled()
    this.#ended()
  }

  failed (write: Write, thrown: unknown): void {
    const error = plainly(write, thrown)
    // An event and the next flush tell it: a caller need not await it.
    if (this.#error === undefined) this.done.catch((told: unknown) => this.#onFailed?.(told))
    if (this.#error === undefined || urgencyOf(error) > urgencyOf(this.#error)) this.#error = error
    this.#mayHaveChanged ||= !(error instanceof MillpondError) || error.changed !== 'no'
    if (this.#isRetried?.(error) === true) this.#account.settled()
    else this.#account.failed(write.key, error)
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
    await this.#context.turns.giveWay(0) // it may have used its time up
    throw this.#mayHaveChanged && failure instanceof MillpondError
      ? besides(failure, 'other parts of the call may have been written')
      : failure
  }
}

/** A write that may be lacking matters most, and first one that another call can bring. */
function urgencyOf (error: Error): number {
  if (!(error instanceof MillpondError)) return 1
  return error.changed === 'yes' ? 0 : error.retryable ? 2 : 1
}

/**
 * "It may have taken effect, and trying again does no harm" is true of every write but an
 * increment without an id or a position.
 */
function plainly (write: Write, error: unknown): Error {
  if (
    !countsTwice(write) || !(error instanceof MillpondError) || error.changed !== 'maybe' ||
    error instanceof OutcomeUnknownError
  ) return asError(error)
  return new OutcomeUnknownError(write.key, error)
}
