/**
 * Sends values over a Transport in checked envelopes, either one way (`send`, `on`) or as a request
 * with one reply (`request`, `serve`). Large values are split into parts and reassembled.
 *
 * A request without a reply in time is rejected, and it is then unknown whether it took effect. The
 * network may also deliver a request twice. So every operation that is served here must be
 * idempotent. The one exception is a batch of writes, which may hold increments. The WriteServer
 * deduplicates those.
 */
import { backoffMs } from '../../engine/async/backoff.js'
import { asPartialFailure } from '../../engine/async/call.js'
import { runAllSteps } from '../../engine/async/concurrency.js'
import { decodeCbor, encodeCbor, isPlainCbor } from '../../engine/base/cbor.js'
import { TransientValueMap } from '../../engine/base/collections.js'
import { asError, messageOf } from '../../engine/base/thrown.js'
import { isThenable } from '../../engine/checks/arguments.js'
import * as v from '../../engine/checks/schema.js'
import { BusyError, ClosedError, ConnectionError, EnvelopeError, MillpondError, NobodyListensError,
  PermissionError, RemoteError, TimeoutError, UnavailableError,
  type Changed } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock, Ports, Timer, Timers } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { OnEvent } from '../events.js'
import { Assembler, decodePart, encodeParts, type MessageKind } from './envelope.js'
import { mayAnswerOn } from './subjects.js'
import type { IncomingMessage, Subscription, Transport } from './transport.js'

/*
 * The format of a reply. It holds a result, or an error with its code and whether anything changed.
 * The reply to a reminder may instead say that the request never arrived.
 */

/** The wire form of an error. */
export const Refusal = v.object({
  code: v.string(),
  message: v.string(),
  changed: v.picklist(['no', 'yes', 'maybe']),
  retryable: v.boolean()
})
export type Refusal = v.InferOutput<typeof Refusal>

/** The error code that replaces a reply which could not be sent in time. */
const REPLY_NOT_SENT = 'TOO_BUSY'

/**
 * A handler returns this to send no reply: the request is for another incarnation, its first copy
 * will be answered, or its client has stopped waiting.
 */
export const NO_ANSWER = Symbol('no answer')

/**
 * A handler returns this for a reminder whose request never arrived. The client then resends it at
 * once.
 */
export const MISSING = Symbol('missing')

/** A reply without `error` or `missing` is a success, even if it has no value. */
const RequestReply = v.object({
  ok: v.optional(v.unknown()),
  error: v.optional(Refusal),
  missing: v.optional(v.literal(true))
})
type RequestReply = v.InferOutput<typeof RequestReply>

function replyOf (answer: unknown): RequestReply {
  if (answer === MISSING) return { missing: true }
  return answer === undefined ? {} : { ok: answer }
}

/** An error that is no MillpondError may have been thrown after a change. */
export function refusalOf (error: unknown): Refusal {
  if (error instanceof MillpondError) {
    const { code, message, changed, retryable } = error
    return { code, message, changed, retryable }
  }
  return { code: 'INTERNAL', message: messageOf(error), changed: 'maybe', retryable: false }
}

/*
 * Pending requests. Each is settled once: by its reply, by its timeout, or as soon as it is clear
 * that no reply can come, because its node has left or the connection was lost (SPEC K2).
 */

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

/**
 * The longest delay between two reminders, which is what a lost message costs a write with a long
 * timeout.
 */
const MAX_REMINDER_MS = 2000

class PendingRequests {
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
    const delayMs = backoffMs(number, intervals.minReminderMs, MAX_REMINDER_MS)
    pending.reminderTimer = this.#timers.after(delayMs, () => {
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
    const outcome = mayHaveApplied
      ? asPartialFailure(error, 'an earlier message may have taken effect')
      : error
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

/*
 * Flow control for replies. A connection buffers a limited number of bytes and drops the rest, and
 * one dropped part loses a whole large reply. So large replies are published one at a time, and
 * only as fast as they drain. That also leaves buffer space for heartbeats, deltas and
 * confirmations, which would otherwise be dropped, or wait behind the replies on a slow link.
 *
 *   small   published at once; queued like a large one if the buffer is full
 *   large   waits for earlier replies, and for a flush after each maxReplyAheadBytes
 *
 * A reply that has waited longer than REPLY_WAIT_MS is not sent: its client has given up by then,
 * and sending it would make the following ones late too. A second reply to the same request is not
 * queued. The queue is bounded by maxWaitingReplyBytes.
 */

interface QueuedReply {
  readonly subject: string
  readonly parts: readonly Uint8Array[]
  readonly bytes: number
  readonly sinceMs: number
}

export interface ReplyQueueOptions {
  readonly transport: Pick<Transport, 'publish' | 'flush' | 'connected'>
  readonly clock: Pick<Clock, 'monotonicMs'>
  readonly limits: Pick<
    Limits,
    'maxSmallReplyBytes' | 'maxReplyAheadBytes' | 'maxWaitingReplyBytes' | 'maxReplyTries'
  >
  /**
   * Called if a reply is dropped although the connection is up, with the error if there was one.
   */
  readonly onGivenUp: (subject: string, error?: unknown) => void
}

/**
 * How long a large reply may wait for earlier ones to be sent. It is below the default
 * requestTimeoutMs, so that its first part arrives in time. A request waits no longer in the
 * queue either.
 */
export const REPLY_WAIT_MS = 2000

export class ReplyQueue {
  readonly #options: ReplyQueueOptions
  readonly #waiting: QueuedReply[] = []
  readonly #subjects = new Set<string>()
  #waitingBytes = 0
  /** Bytes of large replies that no flush has confirmed. */
  #aheadBytes = 0
  #isSending = false

  constructor (options: ReplyQueueOptions) {
    this.#options = options
  }

  /** @throws what Transport.publish throws, for a small reply */
  send (subject: string, parts: readonly Uint8Array[]): void {
    const { transport, limits, clock, onGivenUp } = this.#options
    const bytes = parts.reduce((sum, part) => sum + part.length, 0)
    const [first] = parts
    const isSmall = parts.length === 1 && bytes <= limits.maxSmallReplyBytes
    if (isSmall && first !== undefined && transport.publish(subject, first)) return
    if (!transport.connected || this.#subjects.has(subject)) return
    if (this.#waiting.length > 0 && this.#waitingBytes + bytes > limits.maxWaitingReplyBytes) {
      onGivenUp(subject)
      return
    }
    this.#waiting.push({ subject, parts, bytes, sinceMs: clock.monotonicMs() })
    this.#subjects.add(subject)
    this.#waitingBytes += bytes
    if (!this.#isSending) void this.#sendAll()
  }

  async #sendAll (): Promise<void> {
    const { clock, onGivenUp } = this.#options
    this.#isSending = true
    for (let reply = this.#waiting[0]; reply !== undefined; reply = this.#waiting[0]) {
      try {
        if (clock.monotonicMs() - reply.sinceMs > REPLY_WAIT_MS) onGivenUp(reply.subject)
        else await this.#sendOne(reply)
      } catch (error) {
        // A lost connection is reported elsewhere, and may be back for the next reply.
        if (!(error instanceof ConnectionError) && !(error instanceof ClosedError)) {
          onGivenUp(reply.subject, error)
        }
      }
      if (this.#waiting[0] !== reply) break // the queue was cleared meanwhile
      this.#waiting.shift()
      this.#subjects.delete(reply.subject)
      this.#waitingBytes -= reply.bytes
    }
    this.#isSending = false
  }

  /** @throws BusyError, or as Transport.publish and Transport.flush do */
  async #sendOne ({ subject, parts }: QueuedReply): Promise<void> {
    const { transport, limits } = this.#options
    for (const part of parts) {
      const ahead = this.#aheadBytes
      if (ahead > 0 && ahead + part.length > limits.maxReplyAheadBytes) await this.#flush()
      for (let tries = 1; !transport.publish(subject, part); tries++) {
        if (tries > limits.maxReplyTries) {
          throw new BusyError('the send buffer of the connection is full')
        }
        await this.#flush() // this frees the buffer, unless others fill it again
      }
      this.#aheadBytes += part.length
    }
  }

  async #flush (): Promise<void> {
    await this.#options.transport.flush()
    this.#aheadBytes = 0
  }

  clear (): void {
    this.#waiting.length = 0
    this.#subjects.clear()
    this.#waitingBytes = 0
  }
}

/**
 * The nesting that a message may add around a value (reply, page, change, fields), with a margin.
 */
const DEPTH_AROUND_VALUES = 16

/** The listener number of replies. */
const REPLIES = 0

export interface MessengerOptions {
  readonly transport: Transport
  readonly ports: Ports
  readonly limits: Limits
  readonly onEvent: OnEvent
}

export class Messenger {
  readonly transport: Transport
  /**
   * The first permission error from the server. Once it is set, a node or client fails to start.
   */
  denial: PermissionError | undefined
  /** Called when a message arrives, before it is handled. */
  onMessage: () => void = () => {}
  readonly #limits: Limits
  readonly #onEvent: OnEvent
  readonly #assembler: Assembler
  readonly #pending: PendingRequests
  readonly #replyQueue: ReplyQueue
  readonly #replies: Subscription
  readonly #losses: Subscription
  readonly #clock: Ports['clock']
  #otherRelease: { readonly words: string, readonly atMs: number } | undefined
  #nextId: number
  #requests = 0
  /**
   * Each listener reassembles parts separately, so two on one subject both get the whole message.
   */
  #nextListener = REPLIES + 1
  #closed = false

  constructor ({ transport, ports, limits, onEvent }: MessengerOptions) {
    this.transport = transport
    this.#limits = limits
    this.#clock = ports.clock
    this.#onEvent = onEvent
    this.#assembler = new Assembler(limits)
    this.#pending = new PendingRequests(ports.timers, limits)
    this.#replyQueue = new ReplyQueue({
      transport,
      limits,
      clock: ports.clock,
      onGivenUp: (subject, error) => {
        if (error !== undefined) this.#reportFailure(subject, error)
        this.#tryPublish(
          subject,
          () =>
            this.#replyWithError(subject, REPLY_NOT_SENT, 'too many replies are waiting to be sent')
        )
      }
    })
    this.#nextId = ports.random.uint32()
    this.#replies = this.#subscribe(
      `${transport.inbox}.*`,
      message => this.#receiveReply(message)
    )
    this.#losses = transport.onConnection(connected => {
      if (connected) return
      this.#pending.connectionLost()
      this.#assembler.clear() // the remaining parts were lost with the connection
    })
  }

  /**
   * Fails the pending requests on a denied subject at once, without waiting for a timeout (SPEC
   * N6).
   */
  denied (error: PermissionError): void {
    this.denial ??= error
    if (error.operation === 'publish') this.#pending.denied(error)
  }

  /**
   * Describes the conflict if a heartbeat in another format arrived within `withinMs` (SPEC R29).
   */
  otherRelease (withinMs = Infinity): string | undefined {
    const heard = this.#otherRelease
    return heard && this.#clock.monotonicMs() - heard.atMs <= withinMs ? heard.words : undefined
  }

  /**
   * Sends a value to all subscribers. If the transport fails, the message is dropped, because most
   * of these messages are sent from timers, which have no caller to throw to.
   * @returns false if the transport dropped it at once
   * @throws EnvelopeError if it is too large
   */
  send (subject: string, kind: MessageKind, value: unknown): boolean {
    if (this.#closed) return false
    const parts = this.#partsOf(subject, kind, value)
    return this.#tryPublish(subject, () => this.#publishParts(subject, parts))
  }

  /**
   * Calls `handle` with every value of this kind that is sent to a matching subject.
   * @param inTurn receives the work for each message, and may defer or drop it. Default: it runs at
   *   once
   */
  on (
    pattern: string,
    kind: MessageKind,
    handle: (value: unknown, subject: string) => void,
    inTurn: (work: () => void, subject: string) => void = work => work()
  ): Subscription {
    const listener = this.#nextListener++
    const take = (message: IncomingMessage): void => {
      const value = this.#decode(message, kind, listener)
      if (value === undefined) return
      try {
        handle(value, message.subject)
      } catch (error) {
        this.#reportFailure(message.subject, error)
      }
    }
    return this.#subscribe(
      pattern,
      message => inTurn(() => take(message), message.subject)
    )
  }

  /**
   * Sends a request and waits for its reply. If `kind` has `retryMessage`, reminders are sent
   * meanwhile.
   * @throws TimeoutError; UnavailableError if there is no subscriber; BusyError; ClosedError;
   *   RemoteError with the error that the other side replied; an error with code UNAVAILABLE if the
   *   node left, the connection was lost, or a reminder found no subscriber. In those last cases, a
   *   request that changes something may have taken effect
   */
  async request (
    subject: string,
    value: unknown,
    timeoutMs: number,
    kind: RequestKind
  ): Promise<unknown> {
    this.#pending.assertCapacity(kind)
    const token = (this.#requests++).toString(36)
    const replyTo = `${this.transport.inbox}.${token}`
    const publish = (message: unknown): boolean =>
      this.#publish(subject, message, replyTo, kind.traceparent)
    const answer = this.#pending.wait(token, subject, kind, timeoutMs, message => {
      this.#tryPublish(subject, () => publish(message))
    })
    try {
      if (!publish(value)) {
        const why = this.transport.connected
          ? 'the send buffer of the connection is full'
          : 'this process has lost its connection to NATS'
        this.#pending.reject(token, ({ what }) => new UnavailableError(`${what}: ${why}`))
      }
    } catch (error) {
      this.#pending.reject(token, () => asError(error))
    }
    try {
      return await answer
    } finally {
      this.#assembler.forget(`${REPLIES} ${replyTo}`)
    }
  }

  /**
   * Answers requests that are sent to a matching subject. If `handle` throws, the error is the
   * reply. If it returns NO_ANSWER, there is no reply. If it returns MISSING, the client sends the
   * request again.
   */
  serve (
    pattern: string,
    handle: (value: unknown, subject: string, inbox: string, traceparent?: string) => unknown
  ): Subscription {
    const listener = this.#nextListener++
    return this.#subscribe(pattern, message => {
      const { replyTo, subject } = message
      const value = this.#decode(message, 'request', listener)
      if (value === undefined || replyTo === undefined || !mayAnswerOn(replyTo, subject)) return
      const inbox = replyTo.slice(0, replyTo.lastIndexOf('.'))
      this.#answer(subject, replyTo, () => handle(value, subject, inbox, message.traceparent))
        .catch((error: unknown) => this.#reportFailure(subject, error))
    })
  }

  #subscribe (pattern: string, receive: (message: IncomingMessage) => void): Subscription {
    return this.transport.subscribe(pattern, message => {
      try {
        this.onMessage()
      } catch (error) {
        this.#reportFailure(message.subject, error)
      }
      receive(message)
    })
  }

  /**
   * A synchronous result is sent before the next request is handled, so that its client can go on.
   */
  async #answer (subject: string, replyTo: string, handle: () => unknown): Promise<void> {
    await Promise.resolve() // do not run inside the transport's callback
    let reply: RequestReply
    try {
      const given = handle()
      const answer: unknown = isThenable(given) ? await given : given
      if (answer === NO_ANSWER) return
      reply = replyOf(answer)
    } catch (error) {
      if (!(error instanceof MillpondError)) this.#reportFailure(subject, error)
      reply = { error: refusalOf(error) }
    }
    this.#reply(replyTo, reply)
  }

  /** A reply that is too large is replaced by an error, so that the client does not wait for it. */
  #reply (replyTo: string, reply: RequestReply): void {
    if (this.#closed) return
    try {
      this.#replyQueue.send(replyTo, this.#partsOf(replyTo, 'reply', reply))
    } catch (error) {
      if (error instanceof EnvelopeError) {
        this.#replyWithError(replyTo, 'LIMIT_EXCEEDED', error.message)
      }
      throw error
    }
  }

  /** Sends an error in place of a reply that cannot be sent. The request may have taken effect. */
  #replyWithError (replyTo: string, code: string, message: string): boolean {
    const error = { code, message, changed: 'maybe', retryable: code === REPLY_NOT_SENT } as const
    const [refusal] = this.#partsOf(replyTo, 'reply', { error })
    return refusal !== undefined && this.transport.publish(replyTo, refusal)
  }

  /** Fails the pending requests to a node that has left. */
  nodeLeft (node: string): void {
    this.#pending.nodeLeft(node)
  }

  get requestsWaiting (): number {
    return this.#pending.size
  }

  /** Messages of which only some parts have arrived. */
  get partialMessages (): number {
    return this.#assembler.unfinished
  }

  close (): void {
    if (this.#closed) return
    this.#closed = true
    runAllSteps([
      () => this.#losses.close(),
      () => this.#replies.close(),
      () => this.#pending.close(),
      () => this.#replyQueue.clear()
    ])
  }

  #publish (subject: string, value: unknown, replyTo: string, traceparent?: string): boolean {
    return !this.#closed && this.#partsOf(subject, 'request', value)
      .every(part => this.transport.publish(subject, part, replyTo, traceparent))
  }

  #publishParts (subject: string, parts: readonly Uint8Array[]): boolean {
    return parts.every(part => this.transport.publish(subject, part))
  }

  /** Publishes a message that no caller waits for, and reports a failure as an event. */
  #tryPublish (subject: string, publish: () => boolean): boolean {
    try {
      return publish()
    } catch (error) {
      // If the program has closed the connection under its node, treat that as a lost connection.
      if (!(error instanceof ClosedError)) this.#reportFailure(subject, error)
      return false
    }
  }

  #partsOf (subject: string, kind: MessageKind, value: unknown): Uint8Array[] {
    return encodeParts(
      kind,
      this.#nextId++ >>> 0,
      encodeCbor(value),
      this.transport.maxMessageBytes,
      subject,
      this.#limits
    )
  }

  /**
   * Decodes a message. Returns undefined if it is invalid, of another kind, or still incomplete.
   */
  #decode (message: IncomingMessage, kind: MessageKind, listener: number): unknown {
    try {
      const part = decodePart(message.bytes, message.subject, this.#limits)
      if (part.kind !== kind) return undefined
      const content = this.#assembler.add(`${listener} ${message.replyTo ?? message.subject}`, part)
      if (content === null) return undefined
      if (!isPlainCbor(content, this.#limits.maxValueDepth + DEPTH_AROUND_VALUES)) {
        throw new EnvelopeError('content', 'its content is malformed')
      }
      return decodeCbor(content)
    } catch (error) {
      if (
        kind === 'heartbeat' && error instanceof EnvelopeError && error.reason === 'version'
      ) {
        const words = `a node of another release runs in this cluster (${message.subject}: ` +
          `${error.message}). Stop all nodes and clients of the older release, then start ` +
          'those of the newer one'
        this.#otherRelease = { words, atMs: this.#clock.monotonicMs() }
      }
      this.#refuse(message.subject, error instanceof EnvelopeError ? error.reason : 'content')
      return undefined
    }
  }

  #receiveReply (message: IncomingMessage): void {
    const token = message.subject.slice(this.transport.inbox.length + 1)
    if (message.noResponders === true) {
      this.#pending.failNoResponders(token)
      return
    }
    if (!this.#pending.waitsFor(token)) return // too late
    const value = this.#decode(message, 'reply', REPLIES)
    if (value === undefined) {
      this.#pending.progressed(token)
      return
    }
    const reply = v.safeParse(RequestReply, value)
    if (!reply.success) {
      this.#refuse(message.subject, 'shape')
      return
    }
    const { ok, error, missing } = reply.output
    if (missing === true) this.#pending.missing(token)
    else if (error === undefined) this.#pending.resolve(token, ok)
    else this.#pending.refused(token, error)
  }

  #refuse (subject: string, reason: string): void {
    this.#onEvent({ type: 'message-refused', subject, reason })
  }

  #reportFailure (subject: string, error: unknown): void {
    this.#onEvent({ type: 'handler-failed', subject, error })
  }
}
