/**
 * The Transport over a NATS connection. No other file imports the NATS client, and its internals
 * are declared and patched only in dialer.ts.
 *
 * The adapter works around these behaviours of the client:
 * - It discards its buffer when it reconnects. So nothing is passed to it while it is disconnected.
 * - It buffers without a bound. So unflushed bytes are counted and limited here.
 * - It keeps the sender's buffer until it writes, and returns views of what it received. So both
 *   are copied, unless the view covers about half of its buffer or more.
 * - An exception in a handler would end its read loop for good. So all are caught.
 * - It never settles flushes that are pending when it closes. So they are settled here.
 * - It does not say which subscription exceeds the server's limit. So each one is followed by a
 *   ping, and is reopened from here after a reconnect.
 */
import { randomBytes } from 'node:crypto'
import { connect, headers, nkeyAuthenticator, PermissionViolationError, ProtocolHandler,
  type ConnectionOptions, type Msg, type NatsConnection, type PublishOptions,
  type Subscription as ClientSubscription } from '@nats-io/transport-node'
import { abortedBy, onAbort } from '../../engine/async/call.js'
import { pause, settledWithin } from '../../engine/async/timers.js'
import { asError } from '../../engine/base/thrown.js'
import { ClosedError, ConnectionError, NobodyListensError, PermissionError,
  TimeoutError } from '../../engine/errors.js'
import type { Timer, Timers } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { assertMessage, assertPattern, ConnectionListeners, type IncomingMessage, type Subscription,
  type Transport } from '../transport/transport.js'
import { assertCredentials, type NatsCredentials } from './credentials.js'
import { checkNatsOptions, clientOptions, Dialer, isLoginRefusal, isServerFull, isSubscriptionLimit,
  messageCapacity, messagesTooSmall, notConfirmed, patchClient, protocolOf, redialDelayMs,
  reportedBy, serverList, subscriptionLimitReason, type NatsOptions } from './dialer.js'

/*
 * Bounds the send buffer. The NATS client buffers without a limit if the server does not read.
 *
 * A completed flush proves that everything published before it has arrived, so only the bytes
 * published since then can still be buffered. Every flush settles, with its reply or with the loss
 * of the connection.
 */

/**
 * A flush is due after this many bytes: often enough to notice a stuck server early, and rarely
 * enough to cost nothing.
 */
const FLUSH_EVERY_BYTES = 1024 * 1024

class FlushTracker {
  #publishedBytes = 0
  #confirmedBytes = 0
  #flushStartedAtBytes = 0
  readonly #pending = new Set<(error?: Error) => void>()
  readonly #maxBytes: number
  readonly #flushEveryBytes: number
  readonly #flush: () => Promise<void>

  /**
   * @param flush resolves when the server has answered; need not settle when the connection is lost
   */
  constructor (maxBytes: number, flush: () => Promise<void>) {
    this.#maxBytes = maxBytes
    this.#flushEveryBytes = Math.min(FLUSH_EVERY_BYTES, maxBytes / 4)
    this.#flush = flush
  }

  get full (): boolean {
    return this.#publishedBytes - this.#confirmedBytes >= this.#maxBytes
  }

  /** Counts published bytes, and starts a background flush once enough have accumulated. */
  add (bytes: number): void {
    this.#publishedBytes += bytes
    // A flush fails only if the connection is lost, which the connection listeners report.
    if (this.#publishedBytes - this.#flushStartedAtBytes >= this.#flushEveryBytes) {
      this.start().catch(() => undefined)
    }
  }

  start (): Promise<void> {
    const mark = this.#publishedBytes
    this.#flushStartedAtBytes = mark
    return new Promise((resolve, reject) => {
      const settle = (error?: Error): void => {
        if (!this.#pending.delete(settle)) return
        if (error !== undefined) return reject(error)
        this.#confirmedBytes = Math.max(this.#confirmedBytes, mark)
        resolve()
      }
      this.#pending.add(settle)
      this.#flush().then(
        () => settle(),
        (error: unknown) => settle(asError(error))
      )
    })
  }

  /** Call this when the connection is lost. Its buffers are lost with it. */
  lost (error: Error): void {
    this.#flushStartedAtBytes = this.#publishedBytes
    this.#confirmedBytes = this.#publishedBytes
    for (const settle of [...this.#pending]) settle(error)
  }
}

/* Converts a message of the NATS client to an IncomingMessage. */

/** Allowance for the protocol line in a buffer that holds just one message. */
const SPARE_BYTES = 256

/** The fields of the client's message that are read here. */
interface ClientMessage {
  readonly subject: string
  readonly reply?: string
  readonly data: Uint8Array
  readonly headers?: {
    readonly code: number,
    has(name: string): boolean,
    get(name: string): string
  }
}

function isNoResponders ({ data, headers: head }: ClientMessage): boolean {
  return data.length === 0 && head?.code === 503
}

function toIncomingMessage (received: ClientMessage): IncomingMessage {
  const { subject, reply, data, headers: head } = received
  if (isNoResponders(received)) return { subject, bytes: new Uint8Array(0), noResponders: true }
  // The client never reuses a buffer, so a view is safe. But a retained view would pin the whole
  // buffer, so a small part of a large buffer is copied.
  const { buffer, byteOffset, length } = data
  const bytes = buffer.byteLength <= length * 2 + SPARE_BYTES
    ? new Uint8Array(buffer, byteOffset, length)
    : new Uint8Array(data)
  const message = reply ? { subject, bytes, replyTo: reply } : { subject, bytes }
  return head?.has('traceparent') ? { ...message, traceparent: head.get('traceparent') } : message
}

/*
 * Subscriptions that the server has refused, for lack of a permission or because of its limit.
 * Either may change at any moment on the same connection, without notice. Therefore they are
 * retried at intervals, and on each new connection.
 *
 *   refused (reported once) --NATS_REFUSED_RETRY_MS, or a reconnect--> retrying --refused-->
 *   refused
 *                                                                      |
 *                                               a flush completes without a refusal: allowed
 */

interface RefusedSubscription {
  readonly pattern: string
  /** Whether it serves the public API. A node works without those, so they give way to others. */
  readonly isOfApi: boolean
  readonly reopen: () => void
}

export interface RefusedSubscriptionsOptions {
  readonly timers: Timers
  /**
   * Resolves when the server has processed everything that was sent before, and rejects otherwise.
   */
  readonly flush: () => Promise<void>
  /** Called when the server accepts a pattern that it had refused. */
  readonly onAllowed: (pattern: string) => void
}

/**
 * The pause before a subscription that a NATS server refused is retried. Each attempt adds a line
 * to the server's log, and a node has a dozen subscriptions.
 */
export const NATS_REFUSED_RETRY_MS = 5000

class RefusedSubscriptions {
  readonly #options: RefusedSubscriptionsOptions
  readonly #waiting = new Set<RefusedSubscription>()
  /** Subscriptions that were sent again, and that the server has not answered yet. */
  readonly #retrying = new Set<RefusedSubscription>()
  /** Patterns whose refusal was reported, and that have not worked since. */
  readonly #reported = new Set<string>()
  /** Subscriptions that were last refused because of the limit, with the error message. */
  readonly #overLimit = new Map<RefusedSubscription, string>()
  #timer: Timer | undefined

  constructor (options: RefusedSubscriptionsOptions) {
    this.#options = options
  }

  /** Those that are refused, or not yet known to work again. */
  get all (): RefusedSubscription[] {
    return [...this.#waiting, ...this.#retrying]
  }

  /**
   * The error message of the first subscription that is refused because of the limit. Those of the
   * public API do not count, because a node works without them.
   */
  get limitProblem (): string | undefined {
    return this.#overLimit.entries().find(([{ isOfApi }]) => !isOfApi)?.[1]
  }

  /** @param limitProblem the error message, if the cause is the server's limit */
  add (refused: RefusedSubscription, limitProblem?: string): void {
    if (limitProblem === undefined) this.#overLimit.delete(refused)
    else this.#overLimit.set(refused, limitProblem)
    this.#retrying.delete(refused)
    this.#waiting.add(refused)
    this.#timer ??= this.#options.timers.after(NATS_REFUSED_RETRY_MS, () => this.retry())
  }

  /** Forgets a subscription that its user has closed. */
  delete (refused: RefusedSubscription): void {
    this.#overLimit.delete(refused)
    if (this.#waiting.delete(refused) || this.#retrying.delete(refused)) {
      this.#reported.delete(refused.pattern)
    }
  }

  /**
   * @returns whether to report this refusal. A pattern is reported once, until it is allowed again
   */
  noteRefusal (pattern: string): boolean {
    if (this.#reported.has(pattern)) return false
    this.#reported.add(pattern)
    return true
  }

  retry (): void {
    this.#timer?.cancel()
    this.#timer = undefined
    for (const refused of this.#waiting) {
      this.#retrying.add(refused)
      refused.reopen()
    }
    this.#waiting.clear()
    if (this.#retrying.size === 0) return
    const all = [...this.#retrying]
    // If the connection is lost first, the next connection retries them.
    this.#options.flush().then(() => this.#allow(all), () => {})
  }

  #allow (all: readonly RefusedSubscription[]): void {
    for (const refused of all) {
      if (!this.#retrying.delete(refused)) continue
      this.#overLimit.delete(refused)
      if (this.#reported.delete(refused.pattern)) this.#options.onAllowed(refused.pattern)
    }
  }

  close (): void {
    this.#timer?.cancel()
    this.#waiting.clear()
    this.#retrying.clear()
    this.#overLimit.clear()
  }
}

/**
 * Random bytes that distinguish connections with the same name. They are few, because every request
 * and reply carries the inbox.
 */
const INBOX_BYTES = 6

/** The command and the separators around subject, reply subject and size. */
const COMMAND_BYTES = 32
/**
 * A message of this size is worth its own system call: the receiver can start on it while the next
 * one is built.
 */
const LARGE_BYTES = 16_384
/** Room for a `traceparent`: the server counts headers against its `max_payload`. */
const TRACE_HEADER_BYTES = 128

/**
 * Connects to NATS. It fails after `connectTimeoutMs` (default: 3000) unless `onWaiting` is set.
 * Once connected, it reconnects by itself for as long as needed, until it is closed.
 * @throws ConfigError that names the invalid option; ConnectionError if no server answers, the
 *   login is refused, or the server's `max_payload` is too small; AbortedError
 */
export async function connectNats (options: NatsOptions): Promise<Transport> {
  const { servers, inboxPrefix } = checkNatsOptions(options)
  assertCredentials(options, nkeyAuthenticator)
  const dialer = new Dialer(options, servers, nkeyAuthenticator)
  const connection = await firstConnection(options, dialer)
  const { maxBytes, isEnough } = messageCapacity(connection, options)
  if (isEnough) return new NatsTransport(connection, options, inboxPrefix, dialer)
  dialer.stop()
  await connection.close()
  throw messagesTooSmall(dialer.present, maxBytes, options.limits.minMessageBytes)
}

/** A connection of the NATS client itself, for traffic that is not Millpond's protocol. */
export interface PlainConnection {
  readonly connection: NatsConnection
  close(): Promise<void>
}

/**
 * Connects with the same login, TLS and reconnects as `connectNats`.
 * @throws ConfigError, ConnectionError, AbortedError
 */
export async function connectPlain (options: NatsOptions): Promise<PlainConnection> {
  const { servers } = checkNatsOptions(options)
  assertCredentials(options, nkeyAuthenticator)
  const dialer = new Dialer(options, servers, nkeyAuthenticator)
  const connection = await firstConnection(options, dialer)
  return {
    connection,
    close () {
      dialer.stop()
      return connection.close()
    }
  }
}

/** Dials the servers in rounds, until one accepts or refuses the login, or the timeout expires. */
async function firstConnection (options: NatsOptions, dialer: Dialer): Promise<NatsConnection> {
  const { signal, onWaiting } = options
  const assertNotAborted = (): void => {
    if (signal?.aborted !== true) return
    dialer.stop()
    throw abortedBy(signal, 'no')
  }
  assertNotAborted()
  let deadline: Timer | undefined
  let stopListening: (() => void) | undefined
  const timeout = new Promise<undefined>(resolve => {
    const end = (): void => resolve(undefined)
    stopListening = signal && onAbort(signal, end)
    if (onWaiting === undefined) deadline = options.timers.after(dialer.timeoutMs, end)
  })
  let cause: unknown
  try {
    do {
      const round = dialEach(options, dialer)
      try {
        const connection = await Promise.race([round, timeout])
        if (connection !== undefined) return connection
        round.then(late => late.close()).catch(() => {})
        break
      } catch (error) {
        cause = error
      }
      if (!dialer.isRefused) onWaiting?.(dialer.errorOf(cause))
      dialer.nextRound()
    } while (
      !dialer.isRefused && !await settledWithin(timeout, options.timers, redialDelayMs(options))
    )
    assertNotAborted()
    const error = dialer.errorOf(cause)
    dialer.stop()
    throw error
  } finally {
    deadline?.cancel()
    stopListening?.()
  }
}

/** Dials each server once, until one accepts the login. */
async function dialEach (options: NatsOptions, dialer: Dialer): Promise<NatsConnection> {
  patchClient(ProtocolHandler)
  const connection = await connect(clientOptions(options, dialer.servers, {
    authenticator: nonce => dialer.proof(nonce),
    listener: dialer
  }) as ConnectionOptions)
  // The client has dropped the servers that failed, and would not try them for a reconnect.
  const pool = protocolOf(connection).servers
  for (const url of dialer.servers) {
    if (pool.getServers().some(({ src }) => src === url)) continue
    pool.addServer(url)
    // The client would expect the current server's host name in the certificate of this one.
    for (const server of pool.getServers()) if (server.src === url) server.tlsName = ''
  }
  return connection
}

/**
 * Checks the server URLs and the login files without dialling. @throws ConfigError naming the
 * setting
 */
export function assertDiallable (nats?: NatsCredentials & Pick<NatsOptions, 'servers'>): void {
  if (nats === undefined) return
  serverList(nats.servers)
  assertCredentials(nats, nkeyAuthenticator)
}

interface PendingRequest {
  readonly subject: string
  readonly resolve: (reply: Msg) => void
  readonly reject: (error: Error) => void
  /** Stops waiting. The request may still have taken effect. */
  readonly expire: () => void
}

/** A subscription of the Transport. It outlives the client's subscriptions across reconnects. */
interface OpenSubscription extends RefusedSubscription {
  readonly isOpen: () => boolean
  /** Ends the client's subscription. `reopen` makes a new one. */
  readonly suspend: () => void
  /** Unsubscribes at the server, and resolves when its last message has been delivered. */
  readonly drain: () => Promise<void>
}

/** A message of the public API. */
export type PlainMessage = Omit<ClientMessage, 'headers'> & {
  readonly headers?: Omit<NonNullable<ClientMessage['headers']>, 'code'>
}

/** What the public API needs beyond a Transport: queue groups, headers and plain requests. */
export interface NatsAccess {
  /** The server's `max_payload`. */
  readonly maxPayload: number
  /** Whether the server refuses a subscription of the public API. */
  readonly isApiRefused: boolean
  /**
   * @param queue the queue group, if any
   * @returns a function that ends the subscription, once the messages on their way are delivered
   */
  listen(
    pattern: string,
    queue: string | undefined,
    onMessage: (message: PlainMessage) => void
  ): () => Promise<void>
  /** Drops the message if there is no connection, or the send buffer is full. */
  send(subject: string, payload: Uint8Array, head?: Readonly<Record<string, string>>): void
  /** @throws NobodyListensError, PermissionError, ConnectionError, TimeoutError */
  request(subject: string, payload: Uint8Array, timeoutMs: number): Promise<PlainMessage>
}

/** Undefined for a transport that does not use NATS. */
export function natsAccessOf (transport: Transport): NatsAccess | undefined {
  return transport instanceof NatsTransport ? transport : undefined
}

/** The most server errors that are reported within intervals.tallyMs. */
const REPORTS_PER_TALLY = 8
/** How long closing waits for published messages to reach the server. */
const NATS_CLOSE_TIMEOUT_MS = 2000

class NatsTransport implements Transport, NatsAccess {
  readonly inbox: string
  #requests = 0
  /** The requests that wait for a reply, by reply subject. */
  readonly #asked = new Map<string, PendingRequest>()
  #listensForReplies = false
  #up = true
  #dropped = 0
  #leaving: Promise<void> | undefined
  /** The search for another server, while the current one is in lame duck mode. */
  #search: Dialer | undefined
  readonly #nc: NatsConnection
  readonly #dialer: Dialer
  readonly #options: NatsOptions
  readonly #flushes: FlushTracker
  #reported = 0
  readonly #listeners = new ConnectionListeners(error => this.#report(error))
  readonly #subscriptions = new Set<OpenSubscription>()
  readonly #refused: RefusedSubscriptions

  constructor (nc: NatsConnection, options: NatsOptions, inboxPrefix: string, dialer: Dialer) {
    this.#nc = nc
    this.#dialer = dialer
    dialer.onFailure = error => this.#report(error)
    this.#options = options
    this.#flushes = new FlushTracker(
      options.maxUnflushedBytes ?? options.limits.maxUnflushedBytes,
      () =>
        nc.flush().catch((cause: unknown) => {
          throw notConfirmed(options.name, cause)
        })
    )
    this.#refused = new RefusedSubscriptions({
      timers: options.timers,
      flush: () => this.flush(),
      onAllowed: pattern => this.#callSafely(() => options.onAllowed?.(pattern))
    })
    this.inbox = `${inboxPrefix}.${randomBytes(INBOX_BYTES).toString('base64url')}`
    this.#watch().catch((error: unknown) => this.#report(error))
    nc.closed().then(error => this.#ended(error)).catch((error: unknown) => this.#report(error))
  }

  /** A server may change this during a connection, and announces it with its next INFO. */
  get maxMessageBytes (): number {
    return messageCapacity(this.#nc, this.#options).maxBytes
  }
  get connected (): boolean {
    return this.#up && this.#leaving === undefined
  }
  get refusedPatterns (): readonly string[] {
    return this.#refused.all.filter(it => !it.isOfApi).map(it => it.pattern)
  }
  get isApiRefused (): boolean {
    return this.#refused.all.some(it => it.isOfApi)
  }
  get maxPayload (): number {
    return this.#nc.info?.max_payload ?? this.maxMessageBytes
  }
  get subscriptionProblem (): string | undefined {
    return this.#refused.limitProblem
  }
  get dropped (): number {
    return this.#dropped
  }

  publish (subject: string, bytes: Uint8Array, replyTo?: string, traceparent?: string): boolean {
    this.#assertOpen()
    assertMessage(subject, bytes, replyTo, this.maxMessageBytes, this.#options.limits)
    if (this.#isBlocked) {
      this.#dropped++
      return false
    }
    let options: PublishOptions | undefined = replyTo === undefined ? undefined : { reply: replyTo }
    if (traceparent !== undefined && bytes.length + TRACE_HEADER_BYTES <= this.maxMessageBytes) {
      options = { ...options, headers: headers() }
      options.headers?.set('traceparent', traceparent)
    }
    this.#nc.publish(subject, Buffer.from(bytes), options)
    if (bytes.length >= LARGE_BYTES) protocolOf(this.#nc).flushPending()
    this.#flushes.add(bytes.length + subject.length + (replyTo?.length ?? 0) + COMMAND_BYTES)
    return true
  }

  get #isBlocked (): boolean {
    return !this.#up || this.#flushes.full || this.#nc.isClosed()
  }

  send (subject: string, payload: Uint8Array, head?: Readonly<Record<string, string>>): void {
    if (this.#isBlocked) {
      this.#dropped++
      return
    }
    const options = head && { headers: headers() }
    for (const [name, value] of Object.entries(head ?? {})) options?.headers.set(name, value)
    try {
      this.#nc.publish(subject, payload, options)
    } catch (error) {
      return this.#reportLimited(asError(error))
    }
    this.#flushes.add(payload.length + subject.length + COMMAND_BYTES)
  }

  async request (subject: string, payload: Uint8Array, timeoutMs: number): Promise<PlainMessage> {
    if (this.#isBlocked || !this.connected) {
      throw new ConnectionError(`${this.#options.name} cannot send to NATS now`)
    }
    const reply = `${this.#listenForReplies()}.${++this.#requests}`
    this.#nc.publish(subject, payload, { reply })
    this.#flushes.add(payload.length + subject.length + reply.length + COMMAND_BYTES)
    const { promise, resolve, reject } = Promise.withResolvers<Msg>()
    const expire = (): void => reject(new TimeoutError(`the request on ${subject}`, timeoutMs))
    this.#asked.set(reply, { subject, resolve, reject, expire })
    const timer = this.#options.timers.after(timeoutMs, expire)
    try {
      const message = await promise
      if (!isNoResponders(message)) return message
      throw new NobodyListensError(`no node listens on ${subject}`)
    } finally {
      timer.cancel()
      this.#asked.delete(reply)
    }
  }

  /**
   * All requests share one subscription. That of the client cannot give way to others, and is
   * outside the prefix that the permissions allow.
   * @returns the prefix of the reply subjects
   */
  #listenForReplies (): string {
    const prefix = `${this.inbox}-api`
    if (this.#listensForReplies) return prefix
    this.#open(`${prefix}.*`, undefined, message => {
      this.#asked.get(message.subject)?.resolve(message)
    }, true)
    this.#listensForReplies = true
    return prefix
  }

  subscribe (pattern: string, onMessage: (message: IncomingMessage) => void): Subscription {
    const entry = this.#open(pattern, undefined, message => onMessage(toIncomingMessage(message)))
    return { close: () => this.#unsubscribe(entry) }
  }

  listen (
    pattern: string,
    queue: string | undefined,
    onMessage: (message: PlainMessage) => void
  ): () => Promise<void> {
    // A node that takes requests must be able to forward them, so this is the last to give way.
    this.#listenForReplies()
    const entry = this.#open(pattern, queue, onMessage, true)
    return async () => {
      const draining = entry.drain().catch(() => {}) // it fails only with the connection
      await settledWithin(draining, this.#options.timers, NATS_CLOSE_TIMEOUT_MS)
      this.#unsubscribe(entry)
    }
  }

  #open (
    pattern: string,
    queue: string | undefined,
    onMessage: (message: Msg) => void,
    isOfApi = false
  ): OpenSubscription {
    this.#assertOpen()
    assertPattern(pattern, this.#options.limits)
    const deliver = (message: Msg): void => {
      if (!this.#subscriptions.has(entry)) return
      try {
        onMessage(message)
      } catch (error) {
        this.#report(error)
      }
    }
    let inner: ClientSubscription | undefined
    const suspend = (): void => {
      inner?.unsubscribe()
      inner = undefined
    }
    const reopen = (): void => {
      if (inner !== undefined || !this.#up || this.#nc.isClosed()) return
      const opened = inner = this.#nc.subscribe(pattern, {
        ...queue !== undefined && { queue },
        callback: (error, message) => {
          if (error === null) return deliver(message)
          inner = undefined
          this.#refused.add(entry) // The reason is reported when it arrives as a status.
        }
      })
      this.#checkLimit(reason => {
        if (inner !== opened) return
        const spare = [...this.#subscriptions].findLast(it => it.isOfApi && it.isOpen())
        if (isOfApi || spare === undefined) return this.#suspendOverLimit(entry, reason)
        this.#suspendOverLimit(spare, reason)
        suspend()
        reopen()
      })
    }
    const isOpen = (): boolean => inner !== undefined
    const drain = async (): Promise<void> => await inner?.drain()
    const entry = { pattern, isOfApi, isOpen, reopen, suspend, drain }
    this.#subscriptions.add(entry)
    reopen()
    return entry
  }

  #suspendOverLimit (entry: OpenSubscription, reason: string): void {
    entry.suspend()
    const error = new PermissionError('subscribe', entry.pattern, 'no', reason)
    this.#refused.add(entry, error.message)
    if (this.#refused.noteRefusal(entry.pattern)) this.#reportLimited(error)
  }

  #unsubscribe (entry: OpenSubscription): void {
    this.#refused.delete(entry)
    this.#subscriptions.delete(entry)
    entry.suspend()
  }

  /**
   * Finds out whether the subscription that was just sent exceeds the server's limit. The server's
   * error names no subject, but it comes directly before the answer to this ping. The client's
   * public `flush` and `status` are asynchronous, and lose that order.
   */
  #checkLimit (onExceeded: (reason: string) => void): void {
    const protocol = protocolOf(this.#nc)
    protocol.flush({
      resolve () {
        const error = protocol.lastError
        if (error === undefined || !isSubscriptionLimit(error)) return
        protocol.lastError = undefined
        onExceeded(subscriptionLimitReason(error))
      },
      reject () {} // the next connection subscribes again
    })
  }

  onConnection (listener: (connected: boolean) => void): Subscription {
    return this.#listeners.add(listener)
  }

  async flush (): Promise<void> {
    this.#assertOpen()
    if (!this.#up) throw new ConnectionError(`${this.#options.name} is not connected to NATS`)
    await this.#flushes.start()
  }

  close (): Promise<void> {
    this.#leaving ??= this.#leave()
    return this.#leaving
  }

  async #leave (): Promise<void> {
    this.#dialer.stop()
    this.#endSearch()
    this.#refused.close()
    for (const { expire } of this.#asked.values()) expire()
    for (const entry of this.#subscriptions) this.#unsubscribe(entry)
    if (this.#up) {
      await settledWithin(this.#flushes.start(), this.#options.timers, NATS_CLOSE_TIMEOUT_MS)
    }
    await this.#nc.close()
    this.#listeners.clear()
  }

  async #watch (): Promise<void> {
    for await (const status of this.#nc.status()) {
      if (status.type === 'disconnect') this.#setUp(false)
      else if (status.type === 'reconnect') this.#setUp(true)
      else if (status.type === 'ldm') {
        this.#switchServer().catch((error: unknown) => this.#report(error))
      } else if (status.type === 'error') this.#reportedByServer(status.error)
      else if (status.type === 'staleConnection') this.#closeStale()
    }
  }

  /**
   * Closes a connection whose server answers no pings. The client would first wait for its writes
   * to drain, which never happens if the send buffer is full. So its transport is closed with an
   * error.
   */
  #closeStale (): void {
    protocolOf(this.#nc).transport.close(new Error('stale connection')).catch(() => {})
  }

  #reportedByServer (error: Error): void {
    if (isLoginRefusal(error)) return this.#dialer.refused(error)
    // These are reported with the server or the subject that they concern.
    if (isSubscriptionLimit(error) || (!this.#up && isServerFull(error))) return
    const denied = error instanceof PermissionViolationError
      ? new PermissionError(error.operation === 'publish' ? 'publish' : 'subscribe', error.subject)
      : undefined
    if (denied?.operation === 'publish') {
      for (const asked of this.#asked.values()) {
        if (asked.subject === denied.subject) asked.reject(denied)
      }
    }
    if (denied?.operation === 'subscribe' && !this.#refused.noteRefusal(denied.subject)) return
    this.#reportLimited(denied ?? reportedBy(error))
  }

  /**
   * Reports errors at a limited rate, because a server sends one for each message that it refuses.
   */
  #reportLimited (error: Error): void {
    if (this.#reported++ === 0) {
      this.#options.timers.after(intervals.tallyMs, () => {
        this.#reported = 0
      })
    }
    if (this.#reported <= REPORTS_PER_TALLY) this.#report(error)
  }

  #setUp (up: boolean): void {
    if (up === this.#up) return
    this.#up = up
    if (up) {
      this.#checkCapacity()
      for (const { reopen } of this.#subscriptions) reopen()
      this.#refused.retry()
    } else {
      this.#endSearch()
      for (const { suspend } of this.#subscriptions) suspend()
      this.#flushes.lost(notConfirmed(this.#options.name))
    }
    // A program that closes its own connection has not lost it.
    if (this.#leaving === undefined) this.#listeners.emit(up)
  }

  /**
   * Moves to another server. A server in lame duck mode closes its connections one by one. This
   * leaves it only once another server is available, because it still works but accepts no new
   * connection.
   */
  async #switchServer (): Promise<void> {
    if (this.#search !== undefined || !this.connected) return
    const { onSocket: _, ...options } = this.#options
    const search = this.#search = new Dialer(options, this.#dialer.servers, nkeyAuthenticator)
    while (!await this.#hasOtherServer(search)) {
      await pause(options.timers, redialDelayMs(options))
      if (search.isStopped) return
    }
    if (search.isStopped) return
    await settledWithin(this.#flushes.start(), options.timers, NATS_CLOSE_TIMEOUT_MS)
    if (search.isStopped) return
    this.#dialer.leaveBecause('the server is in lame duck mode')
    await this.#nc.reconnect()
  }

  /**
   * In lame duck mode a server advertises only the others. With `no_advertise`, only a trial
   * connection shows whether a given address, such as a load balancer's, leads to another one.
   */
  async #hasOtherServer (search: Dialer): Promise<boolean> {
    const { connect_urls: advertised = [], server_id: present } = this.#nc.info ?? {}
    if (advertised.length > 0) return true
    const trial = await dialEach(this.#options, search).catch(() => undefined)
    const info = trial?.info
    await trial?.close()
    return info !== undefined && info.server_id !== present && info.ldm !== true
  }

  #endSearch (): void {
    this.#search?.stop()
    this.#search = undefined
  }

  #ended (error: Error | void): void {
    if (this.#leaving === undefined) {
      this.#report(
        new ConnectionError(
          `the NATS connection of ${this.#options.name} was closed permanently`,
          error
        )
      )
    }
    this.#setUp(false)
  }

  /** Checks `max_payload` after a reconnect: the server or its configuration may have changed. */
  #checkCapacity (): void {
    const { minMessageBytes } = this.#options.limits
    const { maxBytes, isEnough } = messageCapacity(this.#nc, this.#options)
    if (!isEnough) this.#report(messagesTooSmall(this.#dialer.present, maxBytes, minMessageBytes))
  }

  #report (error: unknown): void {
    this.#callSafely(() => {
      if (this.#options.onProblem !== undefined) this.#options.onProblem(error)
      else process.emitWarning(error instanceof Error ? error : String(error))
    })
  }

  #callSafely (listener: () => void): void {
    try {
      listener()
    } catch {
      // An exception in the error handler must not take the connection down, and there is nowhere
      // left to report it.
    }
  }

  #assertOpen (): void {
    if (this.#leaving !== undefined) {
      throw new ClosedError(`the NATS connection of ${this.#options.name}`)
    }
  }
}
