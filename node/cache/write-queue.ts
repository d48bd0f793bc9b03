/**
 * Writes that wait for room in the write window, in the order of their calls (SPEC K14).
 *
 * A put replaces the last waiting write of its key if that is a put of the same fields, and both
 * calls then end together. The queue is bounded in bytes.
 *
 * An event keeps the version of its call. Other writes may be restamped as they leave. A
 * `timeoutMs` that the caller gave counts from the call. The default one counts from the last
 * success of any write, so that a long burst does not time out while the cluster works it off.
 */
import { abortedBy } from '../../engine/calls/call.js'
import { Deadlines } from '../../engine/calls/deadlines.js'
import { onAbort } from '../../engine/calls/on-abort.js'
import { BusyError, TimeoutError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import type { SlicerPorts } from '../../engine/turns.js'
import { hasNoEventTime, isPut, type Write } from '../../engine/write/write.js'
import { isSameConcern } from '../../replication/deltas/write-concern.js'
import { sizeOf } from '../../replication/writes/outgoing-write.js'
import type { RecordClock } from '../../replication/writes/record-clock.js'
import { Restamps } from '../../replication/writes/restamping.js'
import { CALL_BYTES, type ForwardOptions } from '../../replication/writes/write-forwarder.js'
import type { WriteCall } from './write-call.js'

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
      const isSliceOver = nowMs - beginMs >= intervals.turnBudgetMs
      if (isSliceOver || !this.#advance(this.#first, nowMs)) {
        timers.after(isSliceOver ? 0 : intervals.minWriteRetryMs, () => this.#drain())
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
  const stepMs = intervals.writeWaitStepMs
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
