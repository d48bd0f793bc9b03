/**
 * Connects over a user-supplied network and wraps its transport, so that the library sees only what
 * the Transport port allows. No other code has to defend against a faulty transport.
 *
 *   publish throws               the message counts as dropped; event connection-problem
 *   any other call throws        ConnectionError with the cause
 *   an invalid message or        it is dropped; event connection-problem
 *     connection state arrives
 *   one of our handlers throws   event connection-problem; the adapter never sees the error
 *
 * A TypeError and errors with a Millpond code, such as LimitError and ClosedError, pass through.
 */
import { settledWithin } from '../../engine/async/timers.js'
import { asError, messageOf } from '../../engine/base/thrown.js'
import { isBytes } from '../../engine/checks/arguments.js'
import { ConnectionError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Ports } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { assertSubject, type IncomingMessage, type Subscription,
  type Transport } from '../../replication/transport/transport.js'
import type { Network } from '../system.js'
import { assertHasMethods, closeQuietly, describeRejected, discard, mayReachCaller,
  whenRejected } from './checks.js'

/*
 * Validation of a transport and its messages. Each message is read once and only the copy is passed
 * on, so the library never sees properties that change or throw.
 */

type GivenMessage = { readonly [part in keyof IncomingMessage]?: unknown }

/** @throws TypeError naming the invalid property; what the message's getters throw */
function checkedMessage (given: unknown, limits: Limits): IncomingMessage {
  if (typeof given !== 'object' || given === null) {
    throw new TypeError(
      `a transport must deliver messages, but it delivered ${describeRejected(given)}`
    )
  }
  const { subject, bytes, replyTo, noResponders } = given as GivenMessage
  if (!isSubject(subject, limits)) throw invalidMessage('subject', subject, 'a subject')
  if (!isBytes(bytes)) throw invalidMessage('bytes', bytes, 'a Uint8Array')
  if (replyTo !== undefined && !isSubject(replyTo, limits)) {
    throw invalidMessage('replyTo', replyTo, 'a subject, or absent')
  }
  if (noResponders !== undefined && noResponders !== true) {
    throw invalidMessage('noResponders', noResponders, 'true, or absent')
  }
  return {
    subject,
    bytes,
    ...replyTo === undefined ? undefined : { replyTo },
    ...noResponders === undefined ? undefined : { noResponders }
  }
}

function invalidMessage (part: keyof IncomingMessage, value: unknown, must: string): TypeError {
  return new TypeError(
    `a transport delivered a message whose ${part} is ${
      describeRejected(value)
    }; it must be ${must}`
  )
}

/** @throws TypeError if it is not a boolean */
function checkConnected (given: unknown): boolean {
  if (typeof given === 'boolean') return given
  throw new TypeError(
    `a transport must call the listener of onConnection with true or false, got ${
      describeRejected(given)
    }`
  )
}

/** @throws TypeError if it is not a valid subject prefix for replies */
function checkInbox (inbox: unknown, limits: Limits): string {
  if (isSubject(inbox, limits)) return inbox
  throw new TypeError(
    'network.connect must return a Transport: inbox must be a unique subject prefix, made of ' +
      `tokens without '*' and '>', got ${describeRejected(inbox)}`
  )
}

function isMessageBytes (bytes: unknown, { minMessageBytes }: Limits): bytes is number {
  return typeof bytes === 'number' && Number.isSafeInteger(bytes) && bytes >= minMessageBytes
}

/** @throws TypeError if it is not an integer, or is too small for the protocol's messages */
function checkMaxMessageBytes (bytes: unknown, limits: Limits): number {
  if (isMessageBytes(bytes, limits)) return bytes
  throw new TypeError(
    'network.connect must return a Transport: maxMessageBytes must be a whole number of ' +
      `bytes from ${limits.minMessageBytes} up, got ${describeRejected(bytes)}`
  )
}

/** @throws TypeError if it is neither a boolean nor undefined */
function checkIsWhole (isWhole: unknown): boolean {
  if (isWhole === undefined || typeof isWhole === 'boolean') return isWhole === true
  throw new TypeError(
    'network.connect must return a Transport: isWhole must be true or false, or absent, got ' +
      describeRejected(isWhole)
  )
}

function isSubject (given: unknown, limits: Limits): given is string {
  if (typeof given !== 'string') return false
  try {
    assertSubject(given, limits)
    return true
  } catch {
    return false
  }
}

const METHODS = ['publish', 'subscribe', 'onConnection', 'flush', 'close'] as const

interface GuardOptions {
  /** The name of the node or client, for messages. */
  readonly name: string
  readonly limits: Limits
  readonly ports: Ports
  readonly onProblem: (error: unknown) => void
}

/** @throws TypeError naming the part of the Transport that is missing or invalid */
function guardedTransport (given: unknown, options: GuardOptions): Transport {
  assertHasMethods(given, METHODS, 'network.connect must return a Transport')
  return new GuardedTransport(given as Transport, options)
}

/**
 * How long a custom transport may take to close before closing fails with an error that names it.
 * It is longer than NATS takes, since such a transport may also wait for its last messages.
 */
const ADAPTER_CLOSE_TIMEOUT_MS = 5000

class GuardedTransport implements Transport {
  readonly inbox: string
  readonly isWhole: boolean
  readonly #inner: Transport
  readonly #options: GuardOptions
  #maxMessageBytes: number
  /** Messages that were dropped here, because publish threw. */
  #dropped = 0
  /** When each kind of problem was last reported. */
  readonly #reportedMs = new Map<string, number>()
  #closing: Promise<void> | undefined

  constructor (inner: Transport, options: GuardOptions) {
    this.#inner = inner
    this.#options = options
    this.inbox = checkInbox(inner.inbox, options.limits)
    this.isWhole = checkIsWhole(inner.isWhole)
    this.#maxMessageBytes = checkMaxMessageBytes(inner.maxMessageBytes, options.limits)
  }

  /** If the inner getter throws or returns an invalid value, the last valid one is used. */
  get maxMessageBytes (): number {
    const bytes = this.#read('maxMessageBytes')
    if (isMessageBytes(bytes, this.#options.limits)) this.#maxMessageBytes = bytes
    return this.#maxMessageBytes
  }

  /** A transport that does not return true counts as disconnected. */
  get connected (): boolean {
    return this.#read('connected') === true
  }

  get dropped (): number {
    const dropped = this.#read('dropped')
    return this.#dropped + (typeof dropped === 'number' ? dropped : 0)
  }

  /** Timers read these properties too, so an exception is reported and the result is undefined. */
  #read (name: 'maxMessageBytes' | 'connected' | 'dropped'): unknown {
    try {
      const value: unknown = this.#inner[name]
      this.#reportRejection(name, value)
      return value
    } catch (error) {
      this.#report(name, this.#failure(name, error))
      return undefined
    }
  }

  publish (subject: string, bytes: Uint8Array, replyTo?: string): boolean {
    let sent: unknown
    try {
      sent = this.#inner.publish(subject, bytes, replyTo)
    } catch (error) {
      if (mayReachCaller(error)) throw error
      this.#dropped++
      this.#report('publish', this.#failure('publish', error))
      return false
    }
    if (typeof sent !== 'boolean') this.#reportGiven(sent)
    // Unless the transport reports a drop, the message may be in flight, and an increment must not
    // be sent again.
    return sent !== false
  }

  #reportGiven (sent: unknown): void {
    const text = `publish must return true or false, got ${describeRejected(sent)}`
    this.#report('publish', new TypeError(text))
    this.#reportRejection('publish', sent)
  }

  /** No code awaits an unexpected promise, and its rejection must not end the process. */
  #reportRejection (method: string, given: unknown): void {
    whenRejected(given, error => this.#report(method, this.#failure(method, error)))
  }

  subscribe (pattern: string, onMessage: (message: IncomingMessage) => void): Subscription {
    const { limits } = this.#options
    return this.#listening(
      'subscribe',
      call => this.#inner.subscribe(pattern, call),
      given => checkedMessage(given, limits),
      onMessage
    )
  }

  onConnection (listener: (connected: boolean) => void): Subscription {
    return this.#listening(
      'onConnection',
      call => this.#inner.onConnection(call),
      checkConnected,
      listener
    )
  }

  /**
   * Registers a callback that never throws into the adapter, and that ignores all deliveries once
   * the subscription or the connection is closed.
   */
  #listening<T> (
    method: string,
    listen: (call: (given: unknown) => void) => unknown,
    check: (given: unknown) => T,
    take: (value: T) => void
  ): Subscription {
    let isOpen = true
    const subscription = this.#call(method, () => {
      const opened = listen(given => {
        let value: T
        try {
          value = check(given)
        } catch (error) {
          discard(given)
          this.#report(`${method} gave`, asError(error))
          return
        }
        if (!isOpen || this.#closing !== undefined) return
        try {
          take(value)
        } catch (error) {
          this.#report(`${method} took`, asError(error))
        }
      })
      assertHasMethods(opened, ['close'], `${method} must return a Subscription`)
      return opened as Subscription
    })
    return {
      close: () => {
        isOpen = false
        this.#closeSubscription(subscription)
      }
    }
  }

  /** Never throws, because the caller could do nothing about a failure. */
  #closeSubscription (subscription: Subscription): void {
    const what = 'close of a subscription'
    try {
      this.#reportRejection(what, subscription.close())
    } catch (error) {
      this.#report(what, this.#failure(what, error))
    }
  }

  async flush (): Promise<void> {
    await this.#awaited('flush', () => this.#inner.flush())
  }

  /** @throws ConnectionError also when that takes longer than ADAPTER_CLOSE_TIMEOUT_MS */
  close (): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close (): Promise<void> {
    const { name, ports: { timers } } = this.#options
    const closing = this.#awaited('close', () => this.#inner.close())
    if (!await settledWithin(closing, timers, ADAPTER_CLOSE_TIMEOUT_MS)) {
      throw new ConnectionError(
        `the network of ${name} did not close within ${ADAPTER_CLOSE_TIMEOUT_MS} ms`
      )
    }
    await closing
  }

  #call<T> (method: string, call: () => T): T {
    try {
      return call()
    } catch (error) {
      throw mayReachCaller(error) ? error : this.#failure(method, error)
    }
  }

  async #awaited (method: string, call: () => Promise<void>): Promise<void> {
    try {
      await call()
    } catch (error) {
      throw mayReachCaller(error) ? error : this.#failure(method, error)
    }
  }

  #failure (method: string, cause: unknown): ConnectionError {
    return new ConnectionError(
      `${method} of the network of ${this.#options.name} failed: ${messageOf(cause)}`,
      cause
    )
  }

  /** Reports each kind at most once a second, because a broken network fails for every message. */
  #report (kind: string, error: Error): void {
    const nowMs = this.#options.ports.clock.monotonicMs()
    if (nowMs - (this.#reportedMs.get(kind) ?? -Infinity) < intervals.tallyMs) return
    this.#reportedMs.set(kind, nowMs)
    this.#options.onProblem(error)
  }
}

/* Connecting. */

/**
 * @param timeoutMs Infinity for no limit
 * @throws ConnectionError, or the network's own error if it has a code; TypeError if the network
 *   returns no Transport
 */
export async function connectOver (
  network: Network,
  timeoutMs: number,
  options: GuardOptions
): Promise<Transport> {
  const { name, ports: { timers }, onProblem } = options
  const dialling = dial(network, name, onProblem)
  if (timeoutMs < Infinity && !await settledWithin(dialling, timers, timeoutMs)) {
    closeLate(dialling, options)
    throw new ConnectionError(
      `${name} cannot connect over its network: no answer within ${timeoutMs} ms`
    )
  }
  const given = await dialling
  try {
    return guardedTransport(given, options)
  } catch (error) {
    await settledWithin(closeQuietly(given), timers, intervals.undoTimeoutMs)
    if (mayReachCaller(error)) throw error
    throw connectFailure(name, error)
  }
}

/**
 * Closes a transport that arrives after the timeout. A failure goes to `onProblem`, because no
 * caller is waiting any more.
 */
function closeLate (dialling: Promise<unknown>, options: GuardOptions): void {
  dialling.then(async late => {
    try {
      await guardedTransport(late, options).close()
    } catch (error) {
      await closeQuietly(late)
      throw error
    }
  }).catch(options.onProblem)
}

function connectFailure (name: string, cause: unknown): ConnectionError {
  return new ConnectionError(
    `${name} cannot connect over its network: ${messageOf(cause)}`,
    cause
  )
}

async function dial (
  network: Network,
  name: string,
  onProblem: (error: unknown) => void
): Promise<unknown> {
  try {
    return await network.connect(name, { onProblem })
  } catch (cause) {
    if (mayReachCaller(cause)) throw cause
    throw connectFailure(name, cause)
  }
}
