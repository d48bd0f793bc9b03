/**
 * Messages instead of bytes: values in checked envelopes over a Transport, either one way (`send`,
 * `on`) or as a question with one answer (`request`, `serve`). Large values are cut into parts and
 * put together again.
 *
 * A request that gets no answer in time is rejected. Whether it was carried out is then unknown,
 * and a network may deliver a request twice. So every operation served here is harmless to repeat,
 * with one exception: a batch of writes may hold increments, and the WriteServer takes it once.
 */
import { decodeCbor, encodeCbor, isPlainCbor } from '../../engine/bytes/cbor.js'
import { isPromised } from '../../engine/checks/plain.js'
import * as v from '../../engine/checks/schema.js'
import { everyStep } from '../../engine/base/every-step.js'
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
import { ReplyLane } from './reply-lane.js'
import { ANSWER_WAITS, NO_ANSWER, refusalOf, replyOf, RequestReply } from './request-reply.js'
import { mayAnswerOn } from './subjects.js'

/**
 * A message is nested as deep as a value, and as far as the values lie inside it: reply, page,
 * change, fields, with room.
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
  /** The first subject that the server has denied. No node or client starts after that. */
  denial: PermissionError | undefined
  /** Is called when a message arrives, before it is handled. */
  onMessage: () => void = () => {}
  readonly #limits: Limits
  readonly #onEvent: OnEvent
  readonly #assembler: Assembler
  readonly #pending: PendingRequests
  readonly #lane: ReplyLane
  readonly #replies: Subscription
  readonly #losses: Subscription
  readonly #clock: Ports['clock']
  #otherRelease: { readonly words: string, readonly atMs: number } | undefined
  #nextId: number
  #requests = 0
  /** Each listener puts parts together by itself: two on one subject both get the whole message. */
  #nextListener = REPLIES + 1
  #closed = false

  constructor ({ transport, ports, limits, onEvent }: MessengerOptions) {
    this.transport = transport
    this.#limits = limits
    this.#clock = ports.clock
    this.#onEvent = onEvent
    this.#assembler = new Assembler(limits)
    this.#pending = new PendingRequests(ports.timers, limits)
    this.#lane = new ReplyLane({
      transport,
      limits,
      clock: ports.clock,
      onGivenUp: (subject, error) => {
        if (error !== undefined) this.#reportFailure(subject, error)
        this.#tryTo(
          subject,
          () => this.#refuseTo(subject, ANSWER_WAITS, 'too many replies are waiting to be sent')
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
      this.#assembler.clear() // the other parts were sent to nobody
    })
  }

  /** Requests on that subject fail at once, and not by their time (SPEC N6). */
  denied (error: PermissionError): void {
    this.denial ??= error
    if (error.operation === 'publish') this.#pending.denied(error)
  }

  /** In words, where a heartbeat of another format came within so long (SPEC R29). */
  otherRelease (withinMs = Infinity): string | undefined {
    const heard = this.#otherRelease
    return heard && this.#clock.monotonicMs() - heard.atMs <= withinMs ? heard.words : undefined
  }

  /**
   * Sends a value to all who listen. A transport that fails drops it: most of these messages are
   * sent from timers, where there is no caller to tell.
   * @returns false when the transport dropped it at once
   * @throws EnvelopeError when it is too large to travel
   */
  send (subject: string, kind: MessageKind, value: unknown): boolean {
    if (this.#closed) return false
    const parts = this.#partsOf(subject, kind, value)
    return this.#tryTo(subject, () => this.#publishParts(subject, parts))
  }

  /**
   * Calls `handle` with every value of this kind sent to a matching subject.
   * @param inTurn is given the work on each message, and may put it off or drop it.
   *   Default: it is done at once
   */
  on (
    pattern: string,
    kind: MessageKind,
    handle: (value: unknown, subject: string) => void,
    inTurn: (work: () => void, subject: string) => void = work => work()
  ): Subscription {
    const listener = this.#nextListener++
    const take = (message: IncomingMessage): void => {
      const value = this.#open(message, kind, listener)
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
   * Asks one question. Where it has reminders, they are sent while no answer comes.
   * @throws TimeoutError, UnavailableError (nobody listens there), BusyError, ClosedError, or the
   *   error that the other side answered, as a RemoteError; code UNAVAILABLE, perhaps changed where
   *   the request changes something, when the node left or the connection was lost before an
   *   answer, or when nobody listens to a reminder
   */
  async request (
    subject: string,
    value: unknown,
    timeoutMs: number,
    kind: RequestKind
  ): Promise<unknown> {
    this.#pending.assertRoom(kind)
    const token = (this.#requests++).toString(36)
    const replyTo = `${this.transport.inbox}.${token}`
    const publish = (message: unknown): boolean =>
      this.#publish(subject, message, replyTo, kind.traceparent)
    const answer = this.#pending.wait(token, subject, kind, timeoutMs, message => {
      this.#tryTo(subject, () => publish(message))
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
   * Answers questions sent to a matching subject. An error that `handle` throws is answered as an
   * error, NO_ANSWER not at all, and MISSING has the request sent again.
   */
  serve (
    pattern: string,
    handle: (value: unknown, subject: string, inbox: string, traceparent?: string) => unknown
  ): Subscription {
    const listener = this.#nextListener++
    return this.#subscribe(pattern, message => {
      const { replyTo, subject } = message
      const value = this.#open(message, 'request', listener)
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

  /** An answer that is there leaves before the next question is looked at: its reader can begin. */
  async #answer (subject: string, replyTo: string, handle: () => unknown): Promise<void> {
    await Promise.resolve() // not within the transport's call
    let reply: RequestReply
    try {
      const given = handle()
      const answer: unknown = isPromised(given) ? await given : given
      if (answer === NO_ANSWER) return
      reply = replyOf(answer)
    } catch (error) {
      if (!(error instanceof MillpondError)) this.#reportFailure(subject, error)
      reply = { error: refusalOf(error) }
    }
    this.#reply(replyTo, reply)
  }

  /** An answer that is too large to travel is refused, so that nobody waits for it. */
  #reply (replyTo: string, reply: RequestReply): void {
    if (this.#closed) return
    try {
      this.#lane.send(replyTo, this.#partsOf(replyTo, 'reply', reply))
    } catch (error) {
      if (error instanceof EnvelopeError) this.#refuseTo(replyTo, 'LIMIT_EXCEEDED', error.message)
      throw error
    }
  }

  /** The question has been carried out, as far as is known here. */
  #refuseTo (replyTo: string, code: string, message: string): boolean {
    const error = { code, message, changed: 'maybe', retryable: code === ANSWER_WAITS } as const
    const [refusal] = this.#partsOf(replyTo, 'reply', { error })
    return refusal !== undefined && this.transport.publish(replyTo, refusal)
  }

  /** A node left: no answer of it is waited for any more. */
  nodeLeft (node: string): void {
    this.#pending.nodeLeft(node)
  }

  /** Requests without an answer so far. */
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
    everyStep([
      () => this.#losses.close(),
      () => this.#replies.close(),
      () => this.#pending.close(),
      () => this.#lane.clear()
    ])
  }

  #publish (subject: string, value: unknown, replyTo: string, traceparent?: string): boolean {
    return !this.#closed && this.#partsOf(subject, 'request', value)
      .every(part => this.transport.publish(subject, part, replyTo, traceparent))
  }

  #publishParts (subject: string, parts: readonly Uint8Array[]): boolean {
    return parts.every(part => this.transport.publish(subject, part))
  }

  /** Publishes a message that no caller waits for: a failure is reported. */
  #tryTo (subject: string, publish: () => boolean): boolean {
    try {
      return publish()
    } catch (error) {
      // A connection that the program closed under its node takes no messages, as a lost one.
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

  /** The value of a message; undefined when it is refused, of another kind, or not complete yet. */
  #open (message: IncomingMessage, kind: MessageKind, listener: number): unknown {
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
      this.#pending.nobodyListens(token)
      return
    }
    if (!this.#pending.waitsFor(token)) return // too late
    const value = this.#open(message, 'reply', REPLIES)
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
