/**
 * Requests that wait. Each is settled once: by its answer, when its time is up, or as soon as it is
 * known that no answer can come, because its node left or the connection was lost (SPEC K2).
 */
import { besides } from '../../engine/calls/all-of.js'
import { PassingMap } from '../../engine/calls/passing-map.js'
import { BusyError, ClosedError, MillpondError, NobodyListensError, PermissionError, RemoteError,
  TimeoutError, type Changed } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Timer, Timers } from '../../engine/ports.js'
import { reminderMs } from '../../engine/timing.js'
import { ANSWER_WAITS, type Refusal } from './request-reply.js'

/** A request, as far as waiting for its answer goes. */
export interface RequestKind {
  /** The request, for error messages: what is asked, and of whom. */
  readonly what: string
  /** Whether carrying it out may change something there. */
  readonly changes: boolean
  /** The node that answers, where it is one: when it leaves, the request fails at once. */
  readonly node?: string
  /**
   * Makes the next message where the request or its answer may be lost: a reminder when no answer
   * has come for a while, the request as a whole when the other side says that it is missing.
   * Undefined ends the request. Default: nothing is sent again. Who gives this bounds the number of
   * such requests.
   */
  readonly messageAgain?: (isMissing: boolean) => unknown
  /**
   * Whether its time begins anew with each part of the answer: for one that may be large, on a link
   * that may be slow. Default false: the answer has to be whole in time.
   */
  readonly isPatient?: boolean
  /** For the header of its messages. Default: they have none. */
  readonly traceparent?: string | undefined
}

interface PendingRequest {
  readonly subject: string
  readonly kind: RequestKind
  readonly resolve: (value: unknown) => void
  readonly reject: (error: Error) => void
  timer: Timer
  /** Starts the time anew. */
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
  readonly #pending = new PassingMap<string, PendingRequest>()
  #withoutReminders = 0
  #closed = false

  constructor (timers: Timers, limits: Limits) {
    this.#timers = timers
    this.#limits = limits
  }

  /** Whether somebody waits for the answer to this request. */
  waitsFor (token: string): boolean {
    return this.#pending.get(token) !== undefined
  }

  get size (): number {
    return this.#pending.size
  }

  /**
   * Requests with reminders do not count: they are bounded where they are made. Batches of writes
   * among them may wait for replicas that are away, and must not keep reads from going.
   * @throws ClosedError, BusyError when no further request can wait
   */
  assertRoom ({ messageAgain }: RequestKind): void {
    if (this.#closed) throw new ClosedError('connection')
    const waiting = this.#withoutReminders
    if (messageAgain === undefined && waiting >= this.#limits.maxRequestsInFlight) {
      throw new BusyError(
        `${waiting} requests are already waiting for a reply. Make fewer calls at a time`
      )
    }
  }

  /**
   * Waits for the answer to a request of this token.
   * @param send publishes a further message of it
   * @throws TimeoutError when none came in time, or the error that it is settled with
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
      if (kind.messageAgain === undefined) this.#withoutReminders++
      else this.#scheduleReminder(token, pending, 1)
    })
  }

  #scheduleReminder (token: string, pending: PendingRequest, number: number): void {
    pending.reminderTimer = this.#timers.after(reminderMs(number), () => {
      if (this.#sendAgain(token, pending, false)) this.#scheduleReminder(token, pending, number + 1)
    })
  }

  /**
   * The other side was reminded of a request that it has not got. That is sent once for each
   * reminder, whatever a broken node says to the request itself.
   */
  missing (token: string): void {
    const pending = this.#pending.get(token)
    if (pending?.isReminded === true) this.#sendAgain(token, pending, true)
  }

  /** @returns whether the request still waits */
  #sendAgain (token: string, pending: PendingRequest, isMissing: boolean): boolean {
    const message = pending.kind.messageAgain?.(isMissing)
    if (message === undefined) {
      this.#lost(token, 'got no reply, and stopped retrying')
      return false
    }
    pending.isRepeated = true
    pending.isReminded = !isMissing
    pending.send(message)
    return true
  }

  /** A part of the answer came. */
  progressed (token: string): void {
    const pending = this.#pending.get(token)
    if (pending?.kind.isPatient !== true) return
    pending.timer.cancel()
    pending.timer = pending.wait()
    if (pending.reminderTimer === undefined) return
    pending.reminderTimer.cancel()
    this.#scheduleReminder(token, pending, 1)
  }

  resolve (token: string, value: unknown): void {
    this.#take(token)?.resolve(value)
  }

  /** @param errorOf makes the error from what the request was, and may have changed */
  reject (token: string, errorOf: (request: RequestKind, changed: Changed) => Error): void {
    const pending = this.#take(token)
    pending?.reject(errorOf(pending.kind, pending.kind.changes ? 'maybe' : 'no'))
  }

  /**
   * The other side refused the request, or a reminder. Where only its answer could not be sent, and
   * it is reminded, that goes on: it still has the answer.
   */
  refused (token: string, { code, message, changed, retryable }: Refusal): void {
    const pending = this.#pending.get(token)
    const isAnswered = code === ANSWER_WAITS && changed === 'maybe' // else it was not taken
    if (pending === undefined || (isAnswered && pending.kind.messageAgain !== undefined)) return
    const error = new RemoteError(code, message, {
      changed: pending.kind.changes ? changed : 'no',
      retryable
    })
    const mayStand = pending.isRepeated === true && pending.kind.changes
    const outcome = mayStand ? besides(error, 'an earlier message may have taken effect') : error
    this.reject(token, () => outcome)
  }

  /** The network found no listener, for the request itself or for the last reminder. */
  nobodyListens (token: string): void {
    const why = 'the node is not listening'
    const { isRepeated = false } = this.#pending.get(token) ?? {}
    if (!isRepeated) this.reject(token, ({ what }) => new NobodyListensError(`${what}: ${why}`))
    else this.#lost(token, `${why} any more`)
  }

  /** The node left: what it was asked is not answered any more. */
  nodeLeft (node: string): void {
    for (const token of [...this.#pending.keys()]) {
      if (this.#pending.get(token)?.kind.node !== node) continue
      this.#lost(token, `${node} left the cluster before it replied`)
    }
  }

  /** The server does not say which message it has denied: an earlier one may have passed. */
  denied ({ operation, subject }: PermissionError): void {
    for (const token of [...this.#pending.keys()]) {
      if (this.#pending.get(token)?.subject !== subject) continue
      this.reject(token, (_, changed) => new PermissionError(operation, subject, changed))
    }
  }

  /** The connection was lost: an answer, or the request itself, may have been lost with it. */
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

  /** Undefined when the request was answered twice, or too late. */
  #take (token: string): PendingRequest | undefined {
    const pending = this.#pending.get(token)
    this.#pending.delete(token)
    pending?.timer.cancel()
    pending?.reminderTimer?.cancel()
    if (pending !== undefined && pending.kind.messageAgain === undefined) this.#withoutReminders--
    return pending
  }

  close (): void {
    this.#closed = true
    for (const token of [...this.#pending.keys()]) {
      this.reject(token, (_, changed) => new ClosedError('connection', changed))
    }
  }
}
