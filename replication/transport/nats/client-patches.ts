/**
 * Patches of the NATS client (3.5.0), for what its options cannot do. They use its internals, so
 * after an upgrade run their tests without each of them.
 *
 * The first dial happens before `connect` returns anything that could be patched. Therefore the
 * method that prepares each dial is wrapped on the client's class. It changes only connections with
 * the option `listener`, so other users of the client in this process are not affected.
 */
import type { Socket } from 'node:net'
import { checkServerIdentity, type PeerCertificate } from 'node:tls'
import { HUNG_UP, SOCKET_CLOSED, type DialStage } from './nats-errors.js'

/**
 * A server in the client's pool: configured, advertised, or resolved from the host name of either.
 */
export interface DialledServer {
  /** The URL as it was configured or advertised. */
  readonly src: string
  /** The host name that its certificate has to have; empty if it is that of `src`. */
  readonly tlsName: string
  /** Whether a server has advertised it. */
  readonly gossiped: boolean
}

/** One socket to one server. A connection has one at a time. */
export interface Dial {
  readonly server: DialledServer
  readonly stage: DialStage
  /** Closes the socket. The client goes on to the next server. */
  abort(error: Error): void
}

export interface DialListener {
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
