/**
 * Messages instead of bytes: values in checked envelopes over a Transport, either one way (`send`,
 * `on`) or as a request with one answer (`request`, `serve`). Large values are cut into parts and
 * put together again.
 *
 * A request that gets no answer in time is rejected. Whether it was carried out is then unknown,
 * and a network may deliver a request twice. So every operation served here is harmless to repeat,
 * with one exception: a batch of writes may hold increments, and the WriteServer takes it once.
 */
import { decodeCbor, encodeCbor, isPlainCbor } from '../../engine/bytes/cbor.js'
import { isThenable } from '../../engine/checks/plain.js'
import * as v from '../../engine/checks/schema.js'
import { runAllSteps } from '../../engine/base/every-step.js'
import { asError } from '../../engine/base/thrown.js'
import { ClosedError, EnvelopeError, MillpondError, UnavailableError,
  type PermissionError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Ports } from '../../engine/ports.js'
import type { OnEvent } from '../events.js'
import type { IncomingMessage, Subscription, Transport } from '../transport/transport.js'
import { Assembler } from './assembler.js'
import { decodePart, encodeParts, type MessageKind } from './envelope.js'
import { PendingRequests, type RequestKind } from './pending-requests.js'
import { ReplyQueue } from './reply-lane.js'
import { REPLY_NOT_SENT, NO_ANSWER, refusalOf, replyOf, RequestReply } from './request-reply.js'
import { mayAnswerOn } from './subjects.js'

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
          () => this.#replyWithError(subject, REPLY_NOT_SENT, 'too many replies are waiting to be sent')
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
      if (error instanceof EnvelopeError) this.#replyWithError(replyTo, 'LIMIT_EXCEEDED', error.message)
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
