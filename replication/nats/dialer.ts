/**
 * Establishes a NATS connection: it checks the options, limits the time of each attempt, and
 * explains why one has failed (SPEC N4). A dial is one attempt to connect to one server.
 *
 * The NATS client has one timeout for a whole dial. That cannot both skip a dead server quickly and
 * wait for a slow login, so the greeting and the login each have their own timeout here.
 */
import type { Socket } from 'node:net'
import { checkServerIdentity, type PeerCertificate } from 'node:tls'
import { messageOf } from '../../engine/base/thrown.js'
import { assertBounds, assertMethods, describe, shortened } from '../../engine/checks/arguments.js'
import { assertString } from '../../engine/checks/options.js'
import { ConfigError, ConnectionError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Random, Timer, Timers } from '../../engine/ports.js'
import { assertSubject, tokenOf } from '../transport/transport.js'
import { expiredCredential, LOGIN_SECRETS, loginOf, type NatsAuthenticator, type NatsCredentials,
  type NatsLogin, type NatsTls, type SignerOf } from './credentials.js'

/*
 * Error messages for a NATS connection. Each says where it failed, why, and what to do about it.
 */

/** How far a dial has come. With `handshakeFirst`, the TLS handshake precedes the greeting. */
type DialStage = 'connect' | 'greeting' | 'handshake' | 'login' | 'connected'

/** @param expired the description of a credential that has expired */
function loginRefused (
  servers: readonly string[],
  cause: unknown,
  given: NatsCredentials,
  expired?: string
): ConnectionError {
  const used = (['user', ...LOGIN_SECRETS] as const).filter(name => given[name] !== undefined)
  const advice = used.length === 0
    ? 'it requires a login, so set nats.user and nats.pass, nats.token, nats.nkeyFile or ' +
      'nats.credsFile'
    : `check ${used.map(name => `nats.${name}`).join(' and ')}`
  return new ConnectionError(
    `NATS at ${listed(servers)} refused the login (${messageOf(cause)}): ${expired ?? advice}`,
    cause
  )
}

export function cannotConnect (
  servers: readonly string[],
  cause: unknown,
  stage: DialStage = 'connect',
  tls?: NatsTls,
  expired?: string
): ConnectionError {
  // OpenSSL wraps the reason in a location in its own source code.
  const detail = messageOf(cause).replace(/^.*SSL routines:[^:]*:([^:]+):.*$/s, '$1')
  const reason = isClientCertificateError(detail) ? HUNG_UP : detail
  const advice = isTlsRefusal(cause)
    ? adviceOnTls(reason, tls, expired)
    : isServerFull(cause)
    ? 'it has reached its connection limit, so raise max_connections of the server or the ' +
      'account, or close other clients'
    : adviceAt(stage, tls?.handshakeFirst === true)
  return new ConnectionError(
    `cannot connect to NATS at ${listed(servers)} (${reason}): ${advice}`,
    cause
  )
}

export const HUNG_UP = 'it closed the connection after it saw the client certificate'

const SOCKET_CLOSED = 'the socket was closed'

/** 'Authentication Timeout' is no refusal: the login was slow, and may succeed next time. */
export function isLoginRefusal (cause: unknown): boolean {
  return /authorization violation|authentication (?:expired|revoked)/i.test(messageOf(cause))
}

export function isServerFull (cause: unknown): boolean {
  return /maximum .*connections exceeded/i.test(messageOf(cause))
}

export function isSubscriptionLimit (cause: unknown): boolean {
  return /maximum subscriptions exceeded/i.test(messageOf(cause))
}

/** The advice for a subscription that was refused with this error. */
export function subscriptionLimitReason (error: Error): string {
  return `${error.message}; raise max_subscriptions of the server, the account or the user`
}

function isClientCertificateError (cause: unknown): boolean {
  return messageOf(cause) === HUNG_UP || /alert .*(?:certificate|unknown ca)/.test(messageOf(cause))
}

/**
 * The client has no error codes for TLS failures, so this matches the message. Cleartext in place
 * of a handshake does not count, because that is how a full server answers.
 */
function isTlsRefusal (cause: unknown): boolean {
  const message = messageOf(cause)
  return /'tls'|SSL|certificate|doesn't exist/.test(message) &&
    !/wrong version number|packet length too long/.test(message)
}

function adviceAt (stage: DialStage, isTlsFirst: boolean): string {
  switch (stage) {
    case 'greeting':
      return 'it accepted the connection but sent no NATS greeting; ' + (isTlsFirst
        ? 'check that it is a NATS server and is not overloaded'
        : 'a server with handshake_first waits for TLS, so set nats.tls.handshakeFirst; ' +
          'otherwise check that it is a NATS server and is not overloaded')
    case 'handshake':
      return 'it did not complete the TLS handshake; ' +
        `${
          isTlsFirst ? 'if it has no handshake_first, leave out nats.tls.handshakeFirst; ' : ''
        }if ` +
        'it has reached its connection limit, raise max_connections'
    case 'login':
      return 'it did not complete the login; if logins are slow, raise connectTimeoutMs and ' +
        'the authorization timeout of the server'
    default:
      return 'start nats-server there, or correct the servers option'
  }
}

function adviceOnTls (reason: string, tls: NatsTls | undefined, expired?: string): string {
  if (isClientCertificateError(reason)) {
    return tls?.certFile === undefined
      ? 'it requires a client certificate, so set nats.tls.certFile and nats.tls.keyFile'
      : expired ?? 'it does not trust the certificate authority of nats.tls.certFile'
  }
  if (reason.includes("'tls'")) return 'it does not offer TLS, but the settings here require it'
  if (/has expired|not yet valid/.test(reason)) {
    return 'renew its certificate, or correct the clocks'
  }
  if (/altnames|does not match/.test(reason)) return 'its certificate is for another host name'
  if (/self.signed|unable to (?:verify|get)|signature failure/.test(reason)) {
    return 'its certificate is from an unknown authority, so set nats.tls.caFile to the ' +
      'certificate of that authority'
  }
  return 'check that both sides use TLS, and that each can read and trusts the certificates'
}

export function messagesTooSmall (
  servers: readonly string[],
  maxBytes: number,
  neededBytes: number
): ConnectionError {
  return new ConnectionError(
    `NATS at ${listed(servers)} accepts messages of at most ${maxBytes} bytes. Set ` +
      `max_payload to ${neededBytes} or more on the server`
  )
}

export function notConfirmed (name: string, cause?: unknown): ConnectionError {
  return new ConnectionError(
    `${name} lost its connection to NATS before its messages were confirmed`,
    cause
  )
}

/** Wraps an error that the server has sent unprompted. */
export function reportedBy (error: Error): ConnectionError {
  return new ConnectionError(`NATS reported an error: ${error.message}`, error)
}

function listed (servers: readonly string[]): string {
  return shortened(servers.map(server => shortened(server, 200)).join(', '), 1000)
}

/**
 * Kinds of failure, from the least to the most informative. Retrying does not help after a refusal.
 */
const FAILURE_RANKS = { unreachable: 0, unfinished: 1, full: 2, refused: 3 } as const

interface Failure {
  readonly rank: number
  readonly error: ConfigError | ConnectionError
}

/** How long the first connection to NATS may take, over all servers. */
export const NATS_CONNECT_TIMEOUT_MS = 3000
/**
 * How long a server initially has to send its greeting. An attempt at another server must still
 * fit into NATS_CONNECT_TIMEOUT_MS.
 */
export const NATS_DIAL_TIMEOUT_MS = 2000

export class Dialer implements DialListener {
  hostName: string | undefined
  /** Receives each new reason why a reconnect fails. */
  onFailure: (error: Error) => void = () => {}
  /** The total time for the first connection, and the longest that a later login may take. */
  readonly timeoutMs: number
  #isStopped = false
  #reasonToLeave: string | undefined
  /** By server, the last failure since the last login. */
  readonly #failures = new Map<string, Failure>()
  /**
   * The last reported message for each server, so that servers that alternate are reported once
   * each.
   */
  readonly #reported = new Map<string, string>()
  #unreadable: ConfigError | undefined
  #reached: string | undefined
  #pending: Dial | undefined
  #timer: Timer | undefined
  #greetingMs: number = NATS_DIAL_TIMEOUT_MS
  #loginMs: number
  #wasGreetingLate = false

  constructor (
    private readonly options: NatsOptions,
    readonly servers: readonly string[],
    private readonly signerOf: SignerOf
  ) {
    this.timeoutMs = options.connectTimeoutMs ?? NATS_CONNECT_TIMEOUT_MS
    // With one server there is no other to try, so nothing is gained by starting a login again.
    this.#loginMs = Math.max(NATS_DIAL_TIMEOUT_MS, servers.length > 1 ? 0 : this.timeoutMs)
  }

  /**
   * The login fields. They are empty if a file cannot be read, because an exception would make the
   * client close the connection for good. The server refuses the empty login, and is dialled again.
   */
  proof (nonce?: string): NatsLogin {
    this.#unreadable = undefined
    try {
      return loginOf(this.options, this.signerOf, nonce)
    } catch (error) {
      if (!(error instanceof ConfigError)) throw error
      this.#unreadable = error
      return {}
    }
  }

  /** The server that sent the last greeting. Before any greeting, all configured servers. */
  get present (): readonly string[] {
    return this.#reached === undefined ? this.servers : [this.#reached]
  }

  get isStopped (): boolean {
    return this.#isStopped
  }

  /** Whether a server has refused the login or the TLS settings. */
  get isRefused (): boolean {
    return [...this.#failures.values()].some(({ rank }) => rank === FAILURE_RANKS.refused)
  }

  started (dial: Dial): void {
    if (this.#isStopped) return dial.abort(new Error('the connection was closed'))
    this.#pending = dial
    this.#limit(dial, this.#greetingMs, () => this.#wasGreetingLate ||= dial.stage !== 'connect')
  }

  greeted (dial: Dial): void {
    const { server } = dial
    this.#reached = this.#nameOf(server)
    if (server.tlsName !== '') this.hostName = server.tlsName
    this.#limit(dial, this.#loginMs, () => this.#loginMs = this.#doubled(this.#loginMs))
    this.options.onSocket?.(this.#reached)
  }

  /** Sets the reason to report when the current connection ends, in place of the socket's error. */
  leaveBecause (reason: string): void {
    this.#reasonToLeave = reason
  }

  loggedIn (): void {
    this.#timer?.cancel()
    this.#pending = undefined
    this.#failures.clear()
    this.#reported.clear()
  }

  ended ({ server, stage }: Dial, cause: unknown): void {
    this.#timer?.cancel()
    this.#pending = undefined
    if (this.#isStopped) return
    const name = this.#nameOf(server)
    this.options.onSocket?.(name, this.#reasonToLeave ?? messageOf(cause))
    this.#reasonToLeave = undefined
    if (stage === 'connected') return
    if (isLoginRefusal(cause)) this.refused(cause)
    else this.#record(name, this.#failureOf(name, stage, cause))
  }

  /**
   * Records that the current server has refused the login, or has revoked one that it had accepted.
   */
  refused (cause: unknown): void {
    const { present, options } = this
    const rank = FAILURE_RANKS.refused
    if (this.#unreadable !== undefined) return this.#record('', { rank, error: this.#unreadable })
    const error = loginRefused(present, cause, options, this.#expired)
    this.#record(present.join(), { rank, error })
  }

  /**
   * Call this each time all servers have failed during the first connection. If one was slow to
   * send its greeting, the next round waits longer. Reconnects keep the limit that has worked.
   */
  nextRound (): void {
    if (this.#wasGreetingLate) this.#greetingMs = this.#doubled(this.#greetingMs)
    this.#wasGreetingLate = false
  }

  /** Aborts the dial in progress, and all later ones. An established connection stays open. */
  stop (): void {
    this.#isStopped = true
    this.#pending?.abort(new Error('the connection was closed'))
  }

  /**
   * The most informative error for a first connection that has failed.
   * @param cause the client's last error, which is the only information if no host name resolved
   */
  errorOf (cause: unknown): ConfigError | ConnectionError {
    const failures = [...this.#failures.values()]
    const late = new Error(`no answer within ${this.timeoutMs} ms`)
    if (this.#pending !== undefined) {
      const { server, stage } = this.#pending
      failures.push(this.#failureOf(this.#nameOf(server), stage, late))
    }
    const [best] = failures.sort((a, b) => b.rank - a.rank)
    return best !== undefined && best.rank > FAILURE_RANKS.unreachable
      ? best.error
      : cannotConnect(this.servers, cause ?? late)
  }

  #limit (dial: Dial, limitMs: number, onLate: () => void): void {
    this.#timer?.cancel()
    this.#timer = this.options.timers.after(limitMs, () => {
      onLate()
      dial.abort(new Error(`no answer within ${limitMs} ms`))
    })
  }

  #doubled (limitMs: number): number {
    return Math.max(limitMs, Math.min(2 * limitMs, this.timeoutMs))
  }

  #failureOf (name: string, stage: DialStage, cause: unknown): Failure {
    const error = cannotConnect([name], cause, stage, this.options.tls, this.#expired)
    if (isTlsRefusal(cause)) return { rank: FAILURE_RANKS.refused, error }
    if (isServerFull(cause)) return { rank: FAILURE_RANKS.full, error }
    return {
      rank: stage === 'connect' ? FAILURE_RANKS.unreachable : FAILURE_RANKS.unfinished,
      error
    }
  }

  get #expired (): string | undefined {
    return expiredCredential(this.options, Date.now())
  }

  #nameOf ({ src, tlsName }: DialledServer): string {
    return tlsName === '' || this.servers.includes(src) ? src : `${src} as ${tlsName}`
  }

  #record (server: string, failure: Failure): void {
    // Bound the maps: a host name may keep resolving to new addresses.
    if (this.#failures.size >= this.options.limits.maxStatusItems) {
      this.#failures.clear()
      this.#reported.clear()
    }
    // A TCP reset can arrive before the error message of a full server.
    const isStillFull = failure.rank === FAILURE_RANKS.unfinished &&
      this.#failures.get(server)?.rank === FAILURE_RANKS.full
    if (!isStillFull) this.#failures.set(server, failure)
    // A server that is down or silent needs no report, because the connection loss is reported.
    if (failure.rank < FAILURE_RANKS.full || this.#reported.get(server) === failure.error.message) {
      return
    }
    this.#reported.set(server, failure.error.message)
    if (!this.#isStopped) this.onFailure(failure.error)
  }
}

/*
 * The options of a NATS connection, checked before a server is dialled.
 *
 * The client silently ignores credentials inside a URL, so those are refused. Two of its defaults
 * are replaced: it would give up after ten attempts, and notice a half-open connection only after
 * six minutes.
 */

export interface NatsOptions extends NatsCredentials {
  /**
   * One or more servers of one NATS cluster, as `nats://host:port`. If any of them uses `tls://`,
   * TLS is required for all, as with the option `tls`.
   */
  readonly servers: string | readonly string[]
  /** Shown by the server's monitoring, and part of the default inbox prefix. */
  readonly name: string
  /** The connection uses maxPartBytes, minMessageBytes, maxUnflushedBytes and maxSubjectBytes. */
  readonly limits: Limits
  readonly timers: Timers
  /** Spreads reconnects over time and picks the first server. */
  readonly random: Random
  /**
   * The subject prefix for replies. Each user needs its own, or it can read the replies to others.
   * Default: `_INBOX_<name>`.
   */
  readonly inboxPrefix?: string
  /**
   * The total time allowed for the first connection, in milliseconds from 1 up. Servers that are
   * down, at their connection limit or slow are retried until it has passed. It also limits the
   * login of a reconnect. Default: 3000.
   */
  readonly connectTimeoutMs?: number
  /**
   * If set, the first connection has no time limit. The function is called with the reason each
   * time all servers have failed. A refused login or certificate still fails at once.
   */
  readonly onWaiting?: ((error: Error) => void) | undefined
  /** Ends the wait for the first connection with an AbortedError. */
  readonly signal?: AbortSignal | undefined
  /**
   * The most bytes in flight before `publish` drops messages, from 1 up. A higher value rides out
   * longer pauses of the server, but uses more memory. Default: `limits.maxUnflushedBytes` (32
   * MiB).
   */
  readonly maxUnflushedBytes?: number
  /**
   * Receives problems that no call reports: denied permissions, failed logins and exceptions in
   * handlers. Default: a process warning.
   */
  readonly onProblem?: (error: unknown) => void
  /**
   * Called with the subject when the server accepts a subscription that it had refused. Default:
   * none.
   */
  readonly onAllowed?: (subject: string) => void
  /**
   * Called when a server sends its greeting, and again with a reason when its socket closes. It
   * runs before the listeners of `onConnection`, and must not throw. Default: none.
   */
  readonly onSocket?: (server: string, reason?: string) => void
}

const REQUIRED_LIMITS = ['maxPartBytes', 'minMessageBytes', 'maxUnflushedBytes', 'maxSubjectBytes']

/** @throws ConfigError, TypeError naming the option and what it should be */
export function checkNatsOptions (
  options: NatsOptions
): { readonly servers: readonly string[], readonly inboxPrefix: string } {
  assertMethods('connectNats', options, ['timers.after', 'random.uint32'])
  assertBounds(options.limits, REQUIRED_LIMITS)
  assertString('name of connectNats', options.name)
  const inboxPrefix = options.inboxPrefix ?? `_INBOX_${tokenOf(options.name)}`
  try {
    assertSubject(inboxPrefix, options.limits)
  } catch (error) {
    throw new ConfigError(`inboxPrefix cannot be used: ${(error as Error).message}`, error)
  }
  const { connectTimeoutMs = 1, maxUnflushedBytes = 1 } = options
  for (const [name, value] of Object.entries({ connectTimeoutMs, maxUnflushedBytes })) {
    if (typeof value === 'number' && value >= 1) continue
    throw new TypeError(`${name} of connectNats must be a number from 1 up, got ${describe(value)}`)
  }
  return { servers: serverList(options.servers), inboxPrefix }
}

/** The longest delay that a Node.js timer accepts. */
const NEVER_MS = 2 ** 31 - 1
/** The pause between two connection attempts to the same server. */
const NATS_RECONNECT_WAIT_MS = 250
/**
 * The most jitter added to the pause between connection attempts, so that clients do not all hit a
 * restarted server at once.
 */
const NATS_RECONNECT_JITTER_MS = 750

/** The pause before a server is dialled again. */
export function redialDelayMs ({ random }: NatsOptions): number {
  return NATS_RECONNECT_WAIT_MS + fractionOf(random) * NATS_RECONNECT_JITTER_MS
}

function fractionOf (random: Random): number {
  return random.uint32() / 2 ** 32
}

/** How often a NATS server is pinged; after two without an answer the connection is dead. */
const NATS_PING_INTERVAL_MS = 5000

/**
 * The options for the NATS client.
 * @param dial `authenticator` is called after a server's greeting. If it throws, the connection
 *   ends for good. `listener` is read by `patchClient`, and limits the time of each dial
 */
export function clientOptions (
  options: NatsOptions,
  servers: readonly string[],
  dial: { readonly authenticator: NatsAuthenticator, readonly listener: DialListener }
) {
  // The client ignores the URL scheme, and would connect in the clear.
  const tls = options.tls ?? (servers.some(server => /^tls:/i.test(server)) ? {} : undefined)
  return {
    name: options.name,
    servers: shuffled(servers, options.random),
    noRandomize: true,
    timeout: NEVER_MS,
    maxReconnectAttempts: -1,
    ignoreAuthErrorAbort: true,
    waitOnFirstConnect: false, // it cannot be cancelled, and also retries a wrong password
    pingInterval: NATS_PING_INTERVAL_MS,
    maxPingOut: 2,
    reconnectDelayHandler: () => redialDelayMs(options),
    ...dial,
    ...(tls !== undefined &&
      { tls: Object.fromEntries(Object.entries(tls).filter(([, value]) => value !== undefined)) })
  }
}

/** The largest message that the server accepts, and whether that is large enough for Millpond. */
export function messageCapacity (
  { info }: { readonly info?: { readonly max_payload: number } },
  { limits: { maxPartBytes, minMessageBytes } }: NatsOptions
): { readonly maxBytes: number, readonly isEnough: boolean } {
  const maxBytes = Math.min(maxPartBytes, info?.max_payload ?? maxPartBytes)
  return { maxBytes, isEnough: maxBytes >= minMessageBytes }
}

const EXAMPLE_URL = 'nats://127.0.0.1:4222'

/**
 * Masks the login in a URL. A password may contain any character, so all up to the last @ is
 * masked, and so is the query. If an @ follows a ?, either may be part of a password, so only the
 * scheme is left.
 */
export function withoutLogin (servers: string): string {
  if (/\?.*@/s.test(servers)) return servers.replace(/^(\w+:\/\/)?.*/s, '$1***')
  return servers.replace(/^(\w+:\/\/)?.*@/s, '$1***@').replace(/\?.*/s, '?***')
}

/** Checks the configured server URLs. An error quotes an invalid URL without its secrets. */
export function serverList (servers: unknown): string[] {
  const list = [servers].flat().map(server => {
    if (typeof server === 'string') return server.trim()
    throw new ConfigError(
      `a NATS server must be a URL, such as ${EXAMPLE_URL}, got ${describe(server)}`
    )
  }).filter(server => server !== '')
  if (list.length === 0) {
    throw new ConfigError(`no NATS server is set. Pass at least one, such as ${EXAMPLE_URL}`)
  }
  for (const server of list) {
    if (/[@?]/.test(server)) {
      throw new ConfigError(
        'credentials in a NATS server URL are not supported ' +
          `(${shortened(withoutLogin(server), 200)}); pass them as user and pass, or token`
      )
    }
    // The client ignores the URL scheme, and would send the login to wss:// in the clear.
    const url = server.includes('://') ? server : `nats://${server}`
    if (!/^(?:nats|tls):/i.test(url) || !URL.canParse(url)) {
      throw new ConfigError(
        `not a NATS server URL: ${
          shortened(server, 200)
        }; it should look like ${EXAMPLE_URL}, or tls://`
      )
    }
  }
  return [...new Set(list)]
}

/** Spreads many clients over the servers. */
function shuffled (servers: readonly string[], random: Random): string[] {
  const order = [...servers]
  for (let i = order.length - 1; i > 0; i--) {
    const j = Math.floor(fractionOf(random) * (i + 1))
    const swapped = order[i] as string
    order[i] = order[j] as string
    order[j] = swapped
  }
  return order
}

/*
 * Patches of the NATS client (3.5.0), for what its options cannot do. They use its internals, so
 * after an upgrade run their tests without each of them.
 *
 * The first dial happens before `connect` returns anything that could be patched. Therefore the
 * method that prepares each dial is wrapped on the client's class. It changes only connections with
 * the option `listener`, so other users of the client in this process are not affected.
 */

/**
 * A server in the client's pool: configured, advertised, or resolved from the host name of either.
 */
interface DialledServer {
  /** The URL as it was configured or advertised. */
  readonly src: string
  /** The host name that its certificate has to have; empty if it is that of `src`. */
  readonly tlsName: string
  /** Whether a server has advertised it. */
  readonly gossiped: boolean
}

/** One socket to one server. A connection has one at a time. */
interface Dial {
  readonly server: DialledServer
  readonly stage: DialStage
  /** Closes the socket. The client goes on to the next server. */
  abort(error: Error): void
}

interface DialListener {
  /** The host name of the last server that was reached by name. */
  readonly hostName: string | undefined
  started(dial: Dial): void
  /** The server has sent its greeting, and the login is about to be sent. */
  greeted(dial: Dial): void
  loggedIn(dial: Dial): void
  /** The dial has failed, or its connection has ended. */
  ended(dial: Dial, cause: unknown): void
}

/** The client's NodeTransport. The client creates one for each dial. */
interface ClientTransport {
  readonly connected: boolean
  readonly done: boolean
  options: { readonly tls?: { readonly handshakeFirst?: boolean } }
  /** Received, and not parsed yet. */
  yields: Uint8Array[]
  socket?: Socket
  connect: (server: DialledServer, options: unknown) => Promise<void>
  dial: (server: DialledServer) => Promise<Socket>
  peekInfo: () => Promise<Record<string, unknown>>
  tlsFirst: (server: DialledServer) => Promise<Socket>
  startTLS: () => Promise<Socket>
  loadClientCerts: () => Promise<object>
  closed: () => Promise<Error | undefined>
  close: (error: Error) => Promise<void>
  discard: () => void
}

/** The client's ProtocolHandler. */
export interface ClientProtocol {
  readonly options: ClientTransport['options'] & { readonly listener?: DialListener }
  readonly transport: ClientTransport
  readonly servers: {
    getServers(): Array<{ src: string, tlsName: string }>,
    addServer(url: string): void
  }
  /** The last `-ERR` of a server, other than a denied permission. */
  lastError: Error | undefined
  prepare: () => Promise<void>
  /** Sends a ping. `resolve` is called while the pong is parsed. */
  flush(pong: { resolve(): void, reject(): void }): unknown
  flushPending(): void
}

export function protocolOf (connection: object): ClientProtocol {
  return (connection as { readonly protocol: ClientProtocol }).protocol
}

let isPatched = false

/** Call this before the first dial. Further calls do nothing. */
export function patchClient (protocolClass: { readonly prototype: object }): void {
  if (isPatched) return
  isPatched = true
  const prototype = protocolClass.prototype as ClientProtocol
  const { prepare } = prototype
  prototype.prepare = function (this: ClientProtocol): Promise<void> {
    const login = prepare.call(this)
    const { transport, options: { listener } } = this
    if (listener === undefined) return login
    const { connect } = transport
    transport.connect = (server, options) =>
      new PatchedDial(server, this, listener)
        .run(() => connect.call(transport, server, options), login)
    return login
  }
}

class PatchedDial implements Dial {
  stage: DialStage = 'connect'
  readonly #transport: ClientTransport
  #fail: (error: Error) => void = () => {}
  /** Set while the server requires a client certificate and has sent nothing over TLS yet. */
  #isUnverified = false
  /** What the server has sent before TLS, which is used only to explain a failure. */
  #cleartext = ''

  constructor (
    readonly server: DialledServer,
    private readonly protocol: ClientProtocol,
    private readonly listener: DialListener
  ) {
    this.#transport = protocol.transport
    this.#trackSocket()
    this.#distrustCleartext()
    this.#patchHandshake()
  }

  /** The client cannot cancel a dial, and gives no reason for one that it closes early. */
  abort (reason: Error): void {
    if (this.#transport.connected) return void this.#transport.close(reason).catch(() => {})
    this.#transport.discard()
    this.#fail(reason)
  }

  /** The client reports neither the server nor the cause of a failed dial (SPEC N4). */
  async run (connect: () => Promise<void>, login: Promise<void>): Promise<void> {
    const [transport, { listener, protocol }] = [this.#transport, this]
    protocol.lastError = undefined
    try {
      await new Promise<void>((resolve, reject) => {
        this.#fail = reject
        listener.started(this)
        if (!transport.done) connect().then(resolve, reject)
      })
    } catch (error) {
      listener.ended(this, error)
      throw error
    }
    this.stage = 'login'
    listener.greeted(this)
    transport.socket?.once('data', () => this.#isUnverified = false)
    login.then(() => {
      this.stage = 'connected'
      listener.loggedIn(this)
    }, () => {})
    void transport.closed().then(error => listener.ended(this, this.#causeOf(error)))
  }

  #causeOf (error: Error | undefined): Error {
    // TLS 1.3 rejects a client certificate after the handshake, and a TCP reset may lose the alert.
    const { code = '' } = (error ?? {}) as { readonly code?: string }
    if (this.#isUnverified && ['ECONNRESET', 'EPIPE'].includes(code)) {
      return new Error(HUNG_UP, { cause: error })
    }
    const refusal = this.stage === 'login' ? this.protocol.lastError : undefined
    return refusal ?? error ?? new Error(SOCKET_CLOSED)
  }

  #trackSocket (): void {
    const transport = this.#transport
    const { dial } = transport
    transport.dial = async server => {
      const socket = await dial.call(transport, server)
      this.stage = 'greeting'
      return socket
    }
    // The client's own version connects and does the handshake in one step, which hides the stage.
    transport.tlsFirst = async server => {
      transport.socket = await transport.dial(server)
      const socket = await transport.startTLS()
      this.stage = 'greeting'
      return socket
    }
  }

  /**
   * Requires TLS if the cleartext greeting offers it, because that greeting is not trusted (SPEC
   * N7).
   */
  #distrustCleartext (): void {
    const transport = this.#transport
    const { peekInfo } = transport
    transport.peekInfo = async () => {
      const greeting = await peekInfo.call(transport)
      if (transport.options.tls?.handshakeFirst === true) return greeting
      if (!greeting['tls_required'] && !greeting['tls_available']) return greeting
      this.#isUnverified = greeting['tls_verify'] === true
      this.#cleartext = Buffer.concat(transport.yields).toString()
      // For `tls_available: 1` the client would make no handshake, and send the login in the clear.
      return { ...greeting, tls_required: true }
    }
  }

  #patchHandshake (): void {
    const transport = this.#transport
    const { startTLS, loadClientCerts } = transport
    transport.startTLS = () => {
      this.stage = 'handshake'
      transport.socket?.once('data', data => this.#cleartext += String(data))
      const otherName = this.server.gossiped ? this.listener.hostName : undefined
      const tls = {
        // Servers advertise addresses, and their certificates often name only the cluster's host.
        checkServerIdentity: (host: string, certificate: PeerCertificate) => {
          const error = checkServerIdentity(host, certificate)
          return checkServerIdentity(otherName ?? host, certificate) && error
        },
        ...transport.options.tls
      }
      transport.options = { ...transport.options, tls }
      return startTLS.call(transport)
    }
    // The client would start a handshake after the server has refused, and lose the reason.
    transport.loadClientCerts = async () => {
      const certificates = await loadClientCerts.call(transport)
      if (transport.options.tls?.handshakeFirst === true && this.#cleartext.startsWith('INFO')) {
        throw new Error('the server sent its greeting before the TLS handshake')
      }
      const [, refusal] = /^-ERR '(maximum connections exceeded)'/m.exec(this.#cleartext) ?? []
      if (refusal === undefined && transport.socket?.readable === true) return certificates
      throw new Error(refusal ?? SOCKET_CLOSED)
    }
  }
}
