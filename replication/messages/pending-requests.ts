/**
 * Pending requests. Each is settled once: by its reply, by its timeout, or as soon as it is clear
 * that no reply can come, because its node has left or the connection was lost (SPEC K2).
 */
import { asPartialFailure } from '../../engine/calls/all-of.js'
import { TransientValueMap } from '../../engine/calls/passing-map.js'
import { BusyError, ClosedError, MillpondError, NobodyListensError, PermissionError, RemoteError,
  TimeoutError, type Changed } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Timer, Timers } from '../../engine/ports.js'
import { reminderMs } from '../../engine/timing.js'
import { REPLY_NOT_SENT, type Refusal } from './request-reply.js'

/** Describes how to wait for the reply to a request. */
export interface RequestKind {
  /** Names the request and its receiver in error messages. */
  readonly what: string
  /** Whether the request may change something at its receiver. */
  readonly changes: boolean
  /** The node that replies, if known. The request fails at once if that node leaves. */
  readonly node?: string
  /**
   * Builds the next message, for a request that has to survive message loss. That is a reminder if
   * no reply has come for a while, and the whole request if the receiver says that it is missing.
   * Returning undefined fails the request. A caller that sets this must bound the number of such
   * requests itself. Default: nothing is sent again.
   */
  readonly retryMessage?: (isMissing: boolean) => unknown
  /**
   * Whether each part of the reply restarts the timeout, for large replies on slow links. Default:
   * false, so the whole reply must arrive in time.
   */
  readonly extendsTimeout?: boolean
  /** The `traceparent` header of its messages. Default: none. */
  readonly traceparent?: string | undefined
}

interface PendingRequest {
  readonly subject: string
  readonly kind: RequestKind
  readonly resolve: (value: unknown) => void
  readonly reject: (error: Error) => void
  timer: Timer
  /** Starts a new timeout. */
  readonly wait: () => Timer
  readonly send: (message: unknown) => void
  reminderTimer?: Timer
  /** Whether the last message was a reminder. */
  isReminded?: boolean
  isRepeated?: boolean
}

export class PendingRequests {
  readonly #timers: Timers
  readonly #limits: Limits
  readonly #pending = new TransientValueMap<string, PendingRequest>()
  #withoutReminders = 0
  #closed = false

  constructor (timers: Timers, limits: Limits) {
    this.#timers = timers
    this.#limits = limits
  }

  waitsFor (token: string): boolean {
    return this.#pending.get(token) !== undefined
  }

  get size (): number {
    return this.#pending.size
  }

  /**
   * Requests with reminders do not count, because their callers bound them. They include write
   * batches, which may wait for absent replicas and must not block reads meanwhile.
   * @throws ClosedError; BusyError if too many requests are pending
   */
  assertCapacity ({ retryMessage }: RequestKind): void {
    if (this.#closed) throw new ClosedError('connection')
    const waiting = this.#withoutReminders
    if (retryMessage === undefined && waiting >= this.#limits.maxRequestsInFlight) {
      throw new BusyError(
        `${waiting} requests are already waiting for a reply. Make fewer calls at a time`
      )
    }
  }

  /**
   * Waits for the reply to the request with this token.
   * @param send publishes a reminder, or the request again
   * @throws TimeoutError, or the error that the request is rejected with
   */
  wait (
    token: string,
    subject: string,
    kind: RequestKind,
    timeoutMs: number,
    send: (message: unknown) => void
  ): Promise<unknown> {
    const wait = (): Timer =>
      this.#timers.after(
        timeoutMs,
        () =>
          this.reject(
            token,
            ({ what }, changed) => new TimeoutError(what, Math.ceil(timeoutMs), { changed })
          )
      )
    return new Promise((resolve, reject) => {
      const pending = { subject, kind, resolve, reject, timer: wait(), wait, send }
      this.#pending.set(token, pending)
      if (kind.retryMessage === undefined) this.#withoutReminders++
      else this.#scheduleReminder(token, pending, 1)
    })
  }

  #scheduleReminder (token: string, pending: PendingRequest, number: number): void {
    pending.reminderTimer = this.#timers.after(reminderMs(number), () => {
      if (this.#sendAgain(token, pending, false)) this.#scheduleReminder(token, pending, number + 1)
    })
  }

  /**
   * The receiver has replied to a reminder that it never got the request. The request is resent at
   * most once for each reminder, so that a faulty node cannot cause a loop.
   */
  missing (token: string): void {
    const pending = this.#pending.get(token)
    if (pending?.isReminded === true) this.#sendAgain(token, pending, true)
  }

  /** @returns whether the request still waits */
  #sendAgain (token: string, pending: PendingRequest, isMissing: boolean): boolean {
    const message = pending.kind.retryMessage?.(isMissing)
    if (message === undefined) {
      this.#lost(token, 'got no reply, and stopped retrying')
      return false
    }
    pending.isRepeated = true
    pending.isReminded = !isMissing
    pending.send(message)
    return true
  }

  /** Call this when a part of the reply has arrived. */
  progressed (token: string): void {
    const pending = this.#pending.get(token)
    if (pending?.kind.extendsTimeout !== true) return
    pending.timer.cancel()
    pending.timer = pending.wait()
    if (pending.reminderTimer === undefined) return
    pending.reminderTimer.cancel()
    this.#scheduleReminder(token, pending, 1)
  }

  resolve (token: string, value: unknown): void {
    this.#take(token)?.resolve(value)
  }

  /**
   * @param errorOf builds the error from the request, and from whether it may have changed
   *   something
   */
  reject (token: string, errorOf: (request: RequestKind, changed: Changed) => Error): void {
    const pending = this.#take(token)
    pending?.reject(errorOf(pending.kind, pending.kind.changes ? 'maybe' : 'no'))
  }

  /**
   * The receiver has replied with an error. If it only failed to send its reply and the request has
   * reminders, the request stays pending, because the receiver still has that reply.
   */
  refused (token: string, { code, message, changed, retryable }: Refusal): void {
    const pending = this.#pending.get(token)
    // otherwise it was not accepted
    const isAnswered = code === REPLY_NOT_SENT && changed === 'maybe'
    if (pending === undefined || (isAnswered && pending.kind.retryMessage !== undefined)) return
    const error = new RemoteError(code, message, {
      changed: pending.kind.changes ? changed : 'no',
      retryable
    })
    const mayHaveApplied = pending.isRepeated === true && pending.kind.changes
    const outcome = mayHaveApplied ? asPartialFailure(error, 'an earlier message may have taken effect') : error
    this.reject(token, () => outcome)
  }

  /** The network found no subscriber for the request, or for its last reminder. */
  failNoResponders (token: string): void {
    const why = 'the node is not listening'
    const { isRepeated = false } = this.#pending.get(token) ?? {}
    if (!isRepeated) this.reject(token, ({ what }) => new NobodyListensError(`${what}: ${why}`))
    else this.#lost(token, `${why} any more`)
  }

  /** Fails the requests to a node that has left. */
  nodeLeft (node: string): void {
    for (const token of [...this.#pending.keys()]) {
      if (this.#pending.get(token)?.kind.node !== node) continue
      this.#lost(token, `${node} left the cluster before it replied`)
    }
  }

  /**
   * Fails the requests on a denied subject. The server does not say which message it has denied, so
   * an earlier one may have got through.
   */
  denied ({ operation, subject }: PermissionError): void {
    for (const token of [...this.#pending.keys()]) {
      if (this.#pending.get(token)?.subject !== subject) continue
      this.reject(token, (_, changed) => new PermissionError(operation, subject, changed))
    }
  }

  /** Fails all requests: each of them, or its reply, may have been lost with the connection. */
  connectionLost (): void {
    for (const token of [...this.#pending.keys()]) {
      this.#lost(token, 'the connection was lost before the reply arrived')
    }
  }

  #lost (token: string, why: string): void {
    this.reject(
      token,
      ({ what }, changed) =>
        new MillpondError('UNAVAILABLE', `${what}: ${why}`, { changed, retryable: true })
    )
  }

  /** Removes a request. Returns undefined for a duplicate or late reply. */
  #take (token: string): PendingRequest | undefined {
    const pending = this.#pending.get(token)
    this.#pending.delete(token)
    pending?.timer.cancel()
    pending?.reminderTimer?.cancel()
    if (pending !== undefined && pending.kind.retryMessage === undefined) this.#withoutReminders--
    return pending
  }

  close (): void {
    this.#closed = true
    for (const token of [...this.#pending.keys()]) {
      this.reject(token, (_, changed) => new ClosedError('connection', changed))
    }
  }
}
