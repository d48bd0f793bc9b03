/**
 * Patches of the NATS client: a dial that it gives up is closed (SPEC K2), a reset before TLS ends
 * no process, a certificate has to name the address that was dialled (SPEC N3), the option
 * `listener` hears of each socket and its server (SPEC N4), and little is believed that came before
 * TLS (SPEC N7). All use its internals: after an upgrade, try their tests without them.
 *
 * The client (3.3.1) ignores the close of a socket that the server has not greeted yet. Where
 * the greeting comes late, and that socket ends, the client takes this for the end of its present
 * connection. It dials again and keeps the present one, so two sockets feed one parser: messages
 * are damaged, and then none comes until the pings run out.
 *
 * The first dials come before there is a connection to change. So the class is changed, and with it
 * other users of this copy of the client in the process.
 */
import { checkServerIdentity, type PeerCertificate } from 'node:tls'
import { HUNG_UP } from './nats-errors.js'

/** A server as the client knows it: given, advertised, or an address of the name of such a one. */
export interface DialledServer {
  /** As it was given or advertised. */
  readonly src: string
  /** The host name that its certificate has to have; empty where it is that of `src`. */
  readonly tlsName: string
  /** Whether a server has advertised it. */
  readonly gossiped: boolean
}

export interface DialListener {
  /** That by which a server was last reached; undefined where all were reached by address. */
  readonly hostName: string | undefined
  /** The server has greeted, and is about to be given the login. */
  reached(server: DialledServer): void
  /** A socket has ended, or has never come about. */
  ended(server: DialledServer, cause: unknown): void
}

/** The part of the client's class of sockets that is changed. */
interface ClientDial {
  readonly connected: boolean
  options?: { readonly tls?: unknown, readonly listener?: unknown }
  /** All that was received, and not parsed yet. */
  yields: Uint8Array[]
  readonly socket?: {
    readonly remoteAddress?: string | undefined,
    readonly destroy: () => unknown,
    readonly on: (event: 'error' | 'data', listener: () => void) => unknown
  }
  connect: (server: never, options: never) => Promise<void>
  closed: () => Promise<unknown>
  startTLS: () => unknown
  peekInfo: () => unknown
  setupHandlers: () => unknown
  close: (error?: Error) => Promise<void>
}

let isMended = false
/** Sockets whose server demands a client certificate. */
const verified = new WeakSet<ClientDial>()
/** Sockets to an advertised server, with the host name that its certificate may have instead. */
const otherNames = new WeakMap<ClientDial, string>()

/** In TLS 1.3 a certificate is refused after the handshake, and a reset may lose the alert. */
async function endOf (dial: ClientDial): Promise<unknown> {
  dial.socket?.on('data', () => verified.delete(dial))
  const error = await dial.closed() as { readonly code?: string } | undefined
  return verified.has(dial) && ['ECONNRESET', 'EPIPE'].includes(error?.code ?? '')
    ? new Error(HUNG_UP, { cause: error })
    : error
}

/** Call it before a dial; further calls do nothing. */
export function patchClient (prototype: ClientDial): void {
  if (isMended) return
  isMended = true
  const { close, connect, peekInfo, startTLS } = prototype
  prototype.connect = function (this: ClientDial, server, options): Promise<void> {
    const { listener } = options as { readonly listener?: DialListener }
    const onEnded = (error: unknown): void => listener?.ended(server, error)
    const hostName = (server as DialledServer).gossiped ? listener?.hostName : undefined
    if (hostName !== undefined) otherNames.set(this, hostName)
    const dialled = connect.call(this, server, options)
    dialled.then(() => {
      listener?.reached(server)
      return endOf(this)
    }).then(onEnded, onEnded)
    return dialled
  }
  prototype.peekInfo = async function (this: ClientDial): Promise<unknown> {
    const { connect_urls: _, ...info } = await peekInfo.call(this) as Record<string, unknown>
    if (info['tls_verify'] === true) verified.add(this)
    const hasTls = Boolean(info['tls_required'] || info['tls_available'])
    if (!hasTls || this.options?.listener === undefined) return info
    // The client reads all that came before the handshake as if it had come within TLS. Anybody on
    // the way could add messages there, or name a server of their own to be given the login.
    this.yields = [Buffer.from(`INFO ${JSON.stringify(info)}\r\n`)]
    // Only where TLS is required does the client check that it has come about. It takes an offer
    // of `1` for an offer, makes no handshake for it, and gives the login in the clear.
    return { ...info, tls_required: true }
  }
  prototype.startTLS = function (this: ClientDial): unknown {
    // The client has no listener while it reads certificates: a reset would end the process.
    this.socket?.on('error', () => {})
    // Without a name it gives Node no host, and Node asks the certificate for localhost.
    const tls = {
      host: this.socket?.remoteAddress,
      // Servers advertise addresses, and their certificates often name only the cluster's host.
      checkServerIdentity: (host: string, certificate: PeerCertificate) => {
        const error = checkServerIdentity(host, certificate)
        return checkServerIdentity(otherNames.get(this) ?? host, certificate) && error
      },
      ...this.options?.tls as object | undefined
    }
    this.options = { ...this.options, tls }
    return startTLS.call(this)
  }
  prototype.close = function (this: ClientDial, error?: Error): Promise<void> {
    if (!this.connected) {
      // There is no socket before TCP has connected. The client destroys one whose step throws.
      this.peekInfo = this.setupHandlers = (): never => {
        throw new Error('the dial was given up')
      }
      this.socket?.destroy()
    }
    return close.call(this, error)
  }
}
