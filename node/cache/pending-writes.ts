/**
 * Tracks each write from its call to its outcome. WriteQueue holds writes while the write window is
 * full. The outcome then goes to the caller's promise (WriteCall) and to the next flush
 * (FlushEpoch), and a failure is also emitted as an event (WriteFailures).
 *
 * Queued writes leave in the order of their calls (SPEC K14), and the queue is bounded in bytes. A
 * put replaces the last queued write of its key if that is a put of the same fields. Both calls
 * then settle together.
 *
 * A write with an event time keeps its version. Other writes may be restamped when they leave the
 * queue. An explicit `timeoutMs` counts from the call. The default timeout counts from the last
 * success of any write, so that a long burst does not time out while the cluster is working through
 * it.
 */
import { abortedBy, asPartialFailure, onAbort } from '../../engine/async/call.js'
import { Deadlines } from '../../engine/async/timers.js'
import type { Meter } from '../../engine/base/meters.js'
import { asError } from '../../engine/base/thrown.js'
import { BusyError, MillpondError, OutcomeUnknownError, TimeoutError, WritesFailedError,
  type Changed, type FailedWrite } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { TURN_BUDGET_MS, type SlicerPorts, type TimeSlicer } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import { countsTwice, hasNoEventTime, isPut, type Write } from '../../engine/write/write.js'
import { isSameConcern } from '../../replication/deltas/write-concern.js'
import { TAKEN } from '../../replication/writes/local-writes.js'
import { sizeOf, MIN_WRITE_RETRY_MS,
  type WriteCaller } from '../../replication/writes/outgoing-write.js'
import { CALL_BYTES, type ForwardOptions } from '../../replication/writes/write-forwarder.js'
import { WRITE_WAIT_STEP_MS } from '../../replication/writes/write-sender.js'
import { Restamps, type RecordClock } from '../../replication/writes/write-versions.js'
import type { MillpondEvent, OnMillpondEvent } from '../events.js'
import type { IsRetried } from './write-arguments.js'

export interface CallTerms extends ForwardOptions {
  readonly hasOwnTimeout: boolean
}

export type WriteOutcomes = Pick<WriteCall, 'follow' | 'settled' | 'failed'>

export interface WriteQueueParts {
  readonly ports: SlicerPorts
  readonly limits: Pick<Limits, 'maxQueuedWriteBytes'>
  readonly canSend: (write: Write, terms: ForwardOptions) => boolean
  readonly records: RecordClock
  /** May throw. */
  readonly send: (write: Write, terms: ForwardOptions, outcomes: WriteOutcomes) => void
  /** Called when the queue stops being empty. @returns a function to call when it is empty again */
  readonly onBusy: () => () => void
}

class QueuedWrite implements WriteOutcomes {
  next: QueuedWrite | undefined
  bytes = 0
  /** It has timed out or was aborted. It stays in the queue until it reaches the front. */
  isGivenUp = false
  stopListening: (() => void) | undefined
  cancelDeadline: (() => void) | undefined

  constructor (
    public write: Write,
    readonly terms: CallTerms,
    readonly calls: WriteCall[],
    readonly calledMs: number
  ) {}

  follow (write: Write, taken: Promise<unknown>): void {
    for (const call of this.calls) call.follow(write, taken)
  }

  settled (): void {
    for (const call of this.calls) call.settled()
  }

  failed (write: Write, error: unknown): void {
    for (const call of this.calls) call.failed(write, error)
  }

  stopWaiting (): void {
    this.stopListening?.()
    this.cancelDeadline?.()
  }

  giveUp (error: Error): void {
    this.isGivenUp = true
    this.stopWaiting()
    this.failed(this.write, error)
  }

  expire (): void {
    const what = `write of ${JSON.stringify(this.write.key)} (queued behind earlier writes)`
    this.giveUp(new TimeoutError(what, this.terms.timeoutMs, { changed: 'no' }))
  }
}

export class WriteQueue {
  readonly #parts: WriteQueueParts
  readonly #deadlines: Deadlines
  readonly #lastOfKey = new Map<string, QueuedWrite>()
  /** The keys whose waiting writes are restamped as they leave. */
  readonly #restamps = new Map<string, Restamps>()
  #first: QueuedWrite | undefined
  #last: QueuedWrite | undefined
  #bytes = 0
  #hasProgress = false
  #progressMs = -Infinity
  #onEmpty: (() => void) | undefined

  constructor (parts: WriteQueueParts) {
    this.#parts = parts
    this.#deadlines = new Deadlines(parts.ports)
  }

  get isEmpty (): boolean {
    return this.#first === undefined
  }

  has (key: string): boolean {
    return this.#first !== undefined && this.#lastOfKey.has(key)
  }

  /**
   * An earlier write to this key was restamped, so its queued writes must be restamped to stay
   * after it.
   */
  raise (key: string, restamps: Restamps): void {
    const earlier = this.#restamps.get(key)
    if (earlier !== undefined) restamps.include(earlier)
    if (this.has(key)) this.#restamps.set(key, restamps)
  }

  /** Call it when any write of the cache has succeeded. */
  noteProgress (): void {
    this.#hasProgress = true
  }

  /** If the queue is full, the call rejects with BusyError. @throws what a faulty signal throws */
  add (write: Write, terms: CallTerms, call: WriteCall): void {
    const { ports, limits, onBusy } = this.#parts
    if (this.#bytes >= limits.maxQueuedWriteBytes) {
      const message =
        `${this.#bytes} bytes of writes are already queued. Await flush(), then write again`
      return call.follow(write, Promise.reject(new BusyError(message)))
    }
    const nowMs = ports.clock.monotonicMs()
    const earlier = this.#lastOfKey.get(write.key)
    if (earlier !== undefined && replaces(write, terms, earlier)) {
      this.#charge(earlier, CALL_BYTES + sizeOf(write) - sizeOf(earlier.write))
      earlier.write = write
      earlier.calls.push(call)
      return
    }
    const queued = new QueuedWrite(write, terms, [call], nowMs)
    const { signal, hasOwnTimeout, timeoutMs } = terms
    queued.stopListening = signal && onAbort(signal, () => queued.giveUp(abortedBy(signal, 'no')))
    if (hasOwnTimeout) {
      queued.cancelDeadline = this.#deadlines.after(timeoutMs, () => queued.expire())
    }
    this.#charge(queued, CALL_BYTES + sizeOf(write))
    this.#lastOfKey.set(write.key, queued)
    if (this.#last === undefined) this.#first = queued
    else this.#last.next = queued
    this.#last = queued
    if (this.#onEmpty !== undefined) return
    this.#onEmpty = onBusy()
    ports.timers.after(0, () => this.#drain())
  }

  #charge (queued: QueuedWrite, bytes: number): void {
    queued.bytes += bytes
    this.#bytes += bytes
  }

  /**
   * Polls for capacity, because writes of other processes may use it up and finish without notice.
   */
  #drain (): void {
    const { clock, timers } = this.#parts.ports
    const beginMs = clock.monotonicMs()
    if (this.#hasProgress) this.#progressMs = beginMs
    this.#hasProgress = false
    while (this.#first !== undefined) {
      const nowMs = clock.monotonicMs()
      const isSliceOver = nowMs - beginMs >= TURN_BUDGET_MS
      if (isSliceOver || !this.#advance(this.#first, nowMs)) {
        timers.after(isSliceOver ? 0 : MIN_WRITE_RETRY_MS, () => this.#drain())
        return
      }
    }
    this.#onEmpty?.()
    this.#onEmpty = undefined
  }

  /** Sends or fails the first write. @returns false if it has to wait */
  #advance (queued: QueuedWrite, nowMs: number): boolean {
    const { write, terms, calledMs, isGivenUp } = queued
    const sinceMs = terms.hasOwnTimeout ? calledMs : Math.max(calledMs, this.#progressMs)
    const leftMs = sinceMs + terms.timeoutMs - nowMs
    if (!isGivenUp && leftMs > 0 && !this.#parts.canSend(write, terms)) return false
    this.#first = queued.next
    queued.next = undefined
    if (this.#first === undefined) this.#last = undefined
    let restamps = this.#restamps.get(write.key)
    if (this.#lastOfKey.get(write.key) === queued) {
      // Restamp a put that has waited long. Others may have written the record meanwhile, and a
      // rejection would cost a second attempt.
      const isStale = nowMs - calledMs > intervals.writeQueueTargetMs
      if (isStale && isPut(write) && hasNoEventTime(write)) {
        restamps ??= new Restamps(this.#parts.records, write.version)
      }
      this.#lastOfKey.delete(write.key)
      this.#restamps.delete(write.key)
    }
    this.#bytes -= queued.bytes
    if (isGivenUp) return true
    if (leftMs <= 0) {
      queued.expire()
      return true
    }
    queued.stopWaiting()
    try {
      const sent = restamps?.next(write) ?? write
      this.#parts.send(sent, { ...terms, timeoutMs: timeoutOf(leftMs, terms) }, queued)
    } catch (error) {
      queued.failed(write, error)
    }
    return true
  }
}

/** Rounded, because only writes with the same timeout share a batch and a timer. */
function timeoutOf (leftMs: number, { hasOwnTimeout, timeoutMs }: CallTerms): number {
  const stepMs = WRITE_WAIT_STEP_MS
  if (!hasOwnTimeout) return Math.min(timeoutMs, Math.ceil(leftMs / stepMs) * stepMs)
  return Math.floor(leftMs < stepMs ? leftMs : leftMs - leftMs % stepMs)
}

function replaces (write: Write, terms: CallTerms, earlier: QueuedWrite): boolean {
  return isPlainPut(write, terms) && isPlainPut(earlier.write, earlier.terms) &&
    write.row.shape.text === earlier.write.row.shape.text &&
    isSameConcern(terms.concern, earlier.terms.concern)
}

/** A call with its own timeout or signal may end alone, so it shares its write with no other. */
function isPlainPut (write: Write, { hasOwnTimeout, signal }: CallTerms): boolean {
  return isPut(write) && hasNoEventTime(write) && !hasOwnTimeout && signal === undefined
}

/*
 * A WriteCall tracks one API call, which may consist of thousands of writes. Its promise is created
 * only if it is requested or a write fails.
 *
 * Invariants:
 * - The promise settles once, when all writes have finished.
 * - Its error says that nothing changed, or that the writes were applied, only if that is true of
 *   every write.
 */

export interface WriteCallContext {
  readonly name: string
  /**
   * Calls that do no work also yield to the event loop, because a loop may repeat them until they
   * succeed.
   */
  readonly slicer: Pick<TimeSlicer, 'giveWay'>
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
    if (this.#error === undefined) {
      this.done.catch((rejection: unknown) => this.#onFailed?.(rejection))
    }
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
    await this.#context.slicer.giveWay(0) // the call may have used up its time slice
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

/*
 * A flush epoch collects the outcomes of the writes between two flushes. A flush starts a new
 * epoch, waits for the writes of the old one, and reports their failures.
 *
 * Every failed write is counted, because there is no way to know whether its promise is awaited.
 * Each failure is reported by exactly one flush. An epoch keeps only counts and the first few
 * failures, so its size is bounded.
 */

/** Stands for failures without a code, and for codes beyond limits.maxFailureCodes. */
const OTHER = 'OTHER'

export type FailureLimits = Pick<Limits, 'maxFailureCodes' | 'maxFailedKeys'>

/** The writes between two flushes. */
export class FlushEpoch {
  readonly #limits: FailureLimits
  #pending = 0
  #wake: (() => void) | undefined
  #failed = 0
  readonly #codes = new Map<string, number>()
  readonly #first: FailedWrite[] = []
  #cause: Error | undefined
  #changed: Changed | undefined
  #retryable = true

  constructor (limits: FailureLimits) {
    this.#limits = limits
  }

  begun (): void {
    this.#pending++
  }

  /** A write of this epoch has reached its write concern. */
  settled (): void {
    if (--this.#pending === 0) this.#wake?.()
  }

  /** A write of this epoch has failed. */
  failed (key: string, thrown: unknown): void {
    const { maxFailedKeys, maxFailureCodes } = this.#limits
    const error = asError(thrown)
    const { code, changed, retryable } = factsOf(error)
    this.#failed++
    this.#cause ??= error
    this.#changed = this.#changed === undefined || this.#changed === changed ? changed : 'maybe'
    this.#retryable &&= retryable
    const counted = this.#codes.has(code) || this.#codes.size < maxFailureCodes ? code : OTHER
    this.#codes.set(counted, (this.#codes.get(counted) ?? 0) + 1)
    if (this.#first.length < maxFailedKeys) this.#first.push({ key, code })
    this.settled()
  }

  /** Resolves when every write of this epoch has finished. Only one caller may wait at a time. */
  async ended (): Promise<void> {
    if (this.#pending > 0) await new Promise<void>(resolve => this.#wake = resolve)
  }

  /** The failures of this epoch as one error, or undefined if there were none. */
  error (cache: string): WritesFailedError | undefined {
    if (this.#failed === 0) return undefined
    return new WritesFailedError({
      cache,
      failed: this.#failed,
      codes: Object.fromEntries(this.#codes),
      writes: this.#first,
      changed: this.#changed ?? 'maybe',
      retryable: this.#retryable,
      cause: this.#cause
    })
  }
}

/** The successive flush epochs of one cache. */
export class FlushEpochs {
  readonly #cache: string
  readonly #limits: FailureLimits
  #now: FlushEpoch
  /** Resolves when all earlier epochs have finished. */
  #before: Promise<void> = Promise.resolve()

  constructor (cache: string, limits: FailureLimits) {
    this.#cache = cache
    this.#limits = limits
    this.#now = new FlushEpoch(limits)
  }

  /** The epoch of new writes. A write stays in its epoch until it finishes. */
  get now (): FlushEpoch {
    return this.#now
  }

  /**
   * Resolves when all writes so far have finished, including those of earlier epochs.
   * @throws WritesFailedError with the failures since the last call
   */
  async flush (): Promise<void> {
    const epoch = this.#now
    this.#now = new FlushEpoch(this.#limits)
    const before = this.#before
    const ended = this.#before = Promise.all([before, epoch.ended()]).then(() => {})
    await ended
    const error = epoch.error(this.#cache)
    if (error !== undefined) throw error
  }
}

function factsOf (error: Error): { code: string, changed: Changed, retryable: boolean } {
  return error instanceof MillpondError
    ? error
    : { code: OTHER, changed: 'maybe', retryable: false }
}

/*
 * WriteFailures emits the events of failed writes. A listener may write again, and that write may
 * fail in the same turn of the event loop. So once the time slice is over, failures wait for the
 * next one (SPEC B6).
 *
 * Each failure is emitted once and in order. After the caches have closed, none is delayed.
 */

export class WriteFailures {
  readonly #slicer: TimeSlicer
  readonly #onEvent: OnMillpondEvent
  /** The failures of at most one time slice. */
  readonly #pending: MillpondEvent[] = []
  #closed = false

  constructor (slicer: TimeSlicer, onEvent: OnMillpondEvent) {
    this.#slicer = slicer
    this.#onEvent = onEvent
  }

  readonly add = (cache: string, key: string, error: unknown): void => {
    if (this.#pending.push({ type: 'write-failed', cache, key, error }) > 1) return
    if (this.#closed || !this.#slicer.isOver()) this.#emit()
    else void this.#slicer.next().then(() => this.#emit())
  }

  #emit (): void {
    for (const event of this.#pending.splice(0)) this.#onEvent(event)
  }

  /**
   * Emits all pending failures now, because the program may exit as soon as its `close` resolves.
   */
  close (): void {
    this.#closed = true
    this.#emit()
  }
}
