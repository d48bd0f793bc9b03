/**
 * The Transport over a NATS connection, and the only file that knows the NATS client.
 *
 * The client is made to fit the port against its habits:
 *
 *   The client throws away what it buffered when it dials again: while it is not connected, nothing
 *     is handed to it.
 *   The client buffers without a bound: unflushed bytes are counted.
 *   The client keeps the sender's buffer until it writes, and hands out views of what it received:
 *     both are copied, unless the view is about half or more of its buffer.
 *   An exception in a handler would end the client's read loop for good: none gets through.
 *   Flushes that are pending when the client closes never settle: they are settled here.
 *   A client closed while it looks up a server still connects, and stays connected: that attempt is
 *     made to fail.
 */
import { randomBytes } from 'node:crypto'
import { AuthorizationError, connect, headers, nkeyAuthenticator, PermissionViolationError,
  UserAuthenticationExpiredError, type ConnectionOptions, type NatsConnection,
  type PublishOptions } from '@nats-io/transport-node'
import { NodeTransport } from '@nats-io/transport-node/lib/node_transport.js'
import { ClosedError, ConnectionError, PermissionError } from '../../../engine/errors.js'
import { intervals } from '../../../engine/timing.js'
import { ConnectionListeners } from '../connection-listeners.js'
import { messagesTooSmall, notConfirmed, reportedBy } from './nats-errors.js'
import { patchClient } from './client-patches.js'
import { assertCredentials, type NatsCredentials } from './credentials.js'
import { Dials } from './dials.js'
import { Flushes } from './flushes.js'
import { incoming } from './incoming.js'
import { checkNatsOptions, clientOptions, messageRoom, serverList,
  type NatsOptions } from './nats-options.js'
import { RefusedSubscriptions } from './refused-subscriptions.js'
import { settledWithin } from '../../../engine/base/settled-within.js'
import { assertMessage } from '../message-checks.js'
import { assertPattern } from '../subjects-match.js'
import type { IncomingMessage, Subscription, Transport } from '../transport.js'

/** They tell connections of one name apart. Each request and each answer carries the inbox. */
const INBOX_BYTES = 6

/** The command and the separators around subject, reply subject and size. */
const COMMAND_BYTES = 32
/** Worth a system call: the receiver can begin while the next message is made. */
const LARGE_BYTES = 16_384
/** Room for a `traceparent`: the server counts headers against its `max_payload`. */
const TRACE_HEADER_BYTES = 128

/**
 * Connects, or fails within connectTimeoutMs (default: 3000). A connection once made looks after
 * itself until it is closed: it dials again for as long as it takes.
 * @throws ConfigError naming the option that cannot be used; ConnectionError when no server
 *   answers, the login is refused, or the server takes too small messages only
 */
export async function connectNats (options: NatsOptions): Promise<Transport> {
  const { servers, inboxPrefix } = checkNatsOptions(options)
  assertCredentials(options, nkeyAuthenticator)
  const dials = new Dials(options, servers, nkeyAuthenticator)
  const { random, timers, name, connectTimeoutMs = intervals.natsConnectTimeoutMs } = options
  const fraction = (): number => random.uint32() / 2 ** 32
  patchClient(NodeTransport.prototype)
  const dialling = connect(clientOptions(options, servers, fraction, {
    authenticator (nonce) {
      if (dials.leaving) throw new ClosedError(name)
      return dials.proof(nonce)
    },
    listener: dials
  }) as ConnectionOptions)
  // The client waits for its time where a server has hung up on a certificate.
  if (
    !await settledWithin(Promise.race([dialling, dials.refusal]), timers, connectTimeoutMs) ||
    dials.isHopeless
  ) {
    dials.leaving = true
    dialling.then(late => late.close()).catch(() => undefined)
    throw dials.errorOf(new Error(`no answer within ${connectTimeoutMs} ms`))
  }
  try {
    const connection = await dialling
    const { maxBytes, isEnough } = messageRoom(connection, options)
    if (isEnough) return new NatsTransport(connection, options, inboxPrefix, dials)
    dials.leaving = true
    await connection.close()
    throw messagesTooSmall(dials.present, maxBytes, options.limits.minMessageBytes)
  } catch (error) {
    if (isLoginError(error)) dials.refused(error)
    throw error instanceof ConnectionError ? error : dials.errorOf(error)
  }
}

/** Reads the files of a login, and dials nothing. @throws ConfigError naming the setting */
export function assertDiallable (nats?: NatsCredentials & Pick<NatsOptions, 'servers'>): void {
  if (nats === undefined) return
  serverList(nats.servers)
  assertCredentials(nats, nkeyAuthenticator)
}

function isLoginError (error: unknown): boolean {
  return error instanceof AuthorizationError || error instanceof UserAuthenticationExpiredError
}

/** The part of the NATS client that it does not export. */
interface ClientProtocol {
  readonly flushPending?: () => void
  readonly transport?: { readonly close?: (error: Error) => Promise<void> | undefined }
}

/** Errors of a server that are reported within intervals.tallyMs. */
const REPORTS_PER_TALLY = 8

class NatsTransport implements Transport {
  readonly inbox: string
  #up = true
  #dropped = 0
  #leaving: Promise<void> | undefined
  readonly #nc: NatsConnection
  readonly #dials: Dials
  readonly #options: NatsOptions
  readonly #flushes: Flushes
  #reported = 0
  readonly #listeners = new ConnectionListeners(error => this.#report(error))
  readonly #subscriptions = new Set<Subscription>()
  readonly #refused: RefusedSubscriptions

  constructor (nc: NatsConnection, options: NatsOptions, inboxPrefix: string, dials: Dials) {
    this.#nc = nc
    this.#dials = dials
    dials.succeeded()
    dials.onFailure = error => this.#report(error)
    this.#options = options
    this.#flushes = new Flushes(
      options.maxUnflushedBytes ?? options.limits.maxUnflushedBytes,
      () =>
        nc.flush().catch((cause: unknown) => {
          throw notConfirmed(options.name, cause)
        })
    )
    this.#refused = new RefusedSubscriptions({
      timers: options.timers,
      flush: () => this.flush(),
      onAllowed: pattern => this.#tell(() => options.onAllowed?.(pattern))
    })
    this.inbox = `${inboxPrefix}.${randomBytes(INBOX_BYTES).toString('base64url')}`
    this.#watch().catch((error: unknown) => this.#report(error))
    nc.closed().then(error => this.#ended(error)).catch((error: unknown) => this.#report(error))
  }

  /** A server may change it while the connection lasts, and says so when it next has news. */
  get maxMessageBytes (): number {
    return messageRoom(this.#nc, this.#options).maxBytes
  }
  get connected (): boolean {
    return this.#up && this.#leaving === undefined
  }
  get refusedPatterns (): readonly string[] {
    return this.#refused.patterns
  }
  get dropped (): number {
    return this.#dropped
  }

  publish (subject: string, bytes: Uint8Array, replyTo?: string, traceparent?: string): boolean {
    this.#assertOpen()
    assertMessage(subject, bytes, replyTo, this.maxMessageBytes, this.#options.limits)
    if (!this.#up || this.#flushes.full || this.#nc.isClosed()) {
      this.#dropped++
      return false
    }
    let options: PublishOptions | undefined = replyTo === undefined ? undefined : { reply: replyTo }
    if (traceparent !== undefined && bytes.length + TRACE_HEADER_BYTES <= this.maxMessageBytes) {
      options = { ...options, headers: headers() }
      options.headers?.set('traceparent', traceparent)
    }
    this.#nc.publish(subject, Buffer.from(bytes), options)
    if (bytes.length >= LARGE_BYTES) this.#protocol?.flushPending?.()
    this.#flushes.add(bytes.length + subject.length + (replyTo?.length ?? 0) + COMMAND_BYTES)
    return true
  }

  subscribe (pattern: string, onMessage: (message: IncomingMessage) => void): Subscription {
    this.#assertOpen()
    assertPattern(pattern, this.#options.limits)
    const deliver = (message: IncomingMessage): void => {
      if (!this.#subscriptions.has(subscription)) return
      try {
        onMessage(message)
      } catch (error) {
        this.#report(error)
      }
    }
    const open = () =>
      this.#nc.subscribe(pattern, {
        callback: (error, message) => {
          if (error === null) deliver(incoming(message))
          else this.#refused.add(refused) // The reason is reported when it comes as a status.
        }
      })
    let inner = open()
    const refused = {
      pattern,
      reopen: () => {
        inner = open()
      }
    }
    const subscription = {
      close: () => {
        this.#refused.delete(refused)
        if (this.#subscriptions.delete(subscription)) inner.unsubscribe()
      }
    }
    this.#subscriptions.add(subscription)
    return subscription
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
    this.#dials.leaving = true
    this.#refused.close()
    for (const subscription of this.#subscriptions) subscription.close()
    if (this.#up) {
      await settledWithin(this.#flushes.start(), this.#options.timers, intervals.natsCloseTimeoutMs)
    }
    await this.#nc.close()
    this.#listeners.clear()
  }

  async #watch (): Promise<void> {
    for await (const status of this.#nc.status()) {
      if (status.type === 'disconnect') this.#setUp(false)
      else if (status.type === 'reconnect') this.#setUp(true)
      else if (status.type === 'ldm') {
        this.#moveAway().catch((error: unknown) => this.#report(error))
      } else if (status.type === 'error') this.#reportedByServer(status.error)
      else if (status.type === 'staleConnection') this.#breakOff()
    }
  }

  /**
   * The server answers no pings. The client would first wait until all that is written has left,
   * which never happens where the send buffer is full: it is told that the connection is broken.
   */
  #breakOff (): void {
    void this.#protocol?.transport?.close?.(new Error('stale connection'))?.catch(() => {})
  }

  get #protocol (): ClientProtocol | undefined {
    return (this.#nc as unknown as { readonly protocol?: ClientProtocol }).protocol
  }

  /** A server refuses each message by itself: a few a second say enough. */
  #reportedByServer (error: Error): void {
    if (isLoginError(error)) return this.#dials.refused(error)
    const denied = error instanceof PermissionViolationError
      ? new PermissionError(error.operation === 'publish' ? 'publish' : 'subscribe', error.subject)
      : undefined
    if (denied?.operation === 'subscribe' && !this.#refused.noteRefusal(denied.subject)) return
    if (this.#reported++ === 0) {
      this.#options.timers.after(intervals.tallyMs, () => {
        this.#reported = 0
      })
    }
    if (this.#reported <= REPORTS_PER_TALLY) this.#report(denied ?? reportedBy(error))
  }

  #setUp (up: boolean): void {
    if (up === this.#up) return
    this.#up = up
    if (up) {
      this.#dials.succeeded()
      this.#checkRoom()
      this.#refused.retry()
    } else {
      this.#flushes.lost(notConfirmed(this.#options.name))
    }
    // A program that closes its own connection has not lost it.
    if (this.#leaving === undefined) this.#listeners.tell(up)
  }

  /**
   * A server that is about to stop lets its clients go one by one. With another server to go to
   * there is no need to wait.
   */
  async #moveAway (): Promise<void> {
    await settledWithin(this.#flushes.start(), this.#options.timers, intervals.natsCloseTimeoutMs)
    const others = [this.#options.servers].flat().length > 1 ||
      (this.#nc.info?.connect_urls?.length ?? 0) > 1
    if (others && this.connected) await this.#nc.reconnect()
  }

  #ended (error: Error | void): void {
    if (this.#leaving === undefined) {
      this.#report(
        new ConnectionError(`the NATS connection of ${this.#options.name} ended for good`, error)
      )
    }
    this.#setUp(false)
  }

  /** The server is another one, or has another configuration. */
  #checkRoom (): void {
    const { minMessageBytes } = this.#options.limits
    const { maxBytes, isEnough } = messageRoom(this.#nc, this.#options)
    if (!isEnough) this.#report(messagesTooSmall(this.#dials.present, maxBytes, minMessageBytes))
  }

  #report (error: unknown): void {
    this.#tell(() => {
      if (this.#options.onProblem !== undefined) this.#options.onProblem(error)
      else process.emitWarning(error instanceof Error ? error : String(error))
    })
  }

  #tell (listener: () => void): void {
    try {
      listener()
    } catch {
      // A problem can only be reported, and a mistake in the report must not take the connection
      // down.
    }
  }

  #assertOpen (): void {
    if (this.#leaving !== undefined) {
      throw new ClosedError(`the NATS connection of ${this.#options.name}`)
    }
  }
}
