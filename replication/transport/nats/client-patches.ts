/**
 * Two patches of the NATS client: a dial that it gives up is closed (SPEC K2), and a reset before
 * TLS ends no process. Both use its internals: after an upgrade, try their tests without them.
 *
 * The client (nats 2.29.3) ignores the close of a socket that the server has not greeted yet. Where
 * the greeting comes late, and that socket ends, the client takes this for the end of its present
 * connection. It dials again and keeps the present one, so two sockets feed one parser: messages
 * are damaged, and then none comes until the pings run out.
 *
 * The first dials come before there is a connection to change. So the class is changed, and with it
 * other users of this copy of the client in the process.
 */

/** The part of the client's class of sockets that is changed. */
interface ClientDial {
  readonly connected: boolean
  readonly socket?: {
    readonly destroy: () => unknown,
    readonly on: (event: 'error', listener: () => void) => unknown
  }
  startTLS: () => unknown
  peekInfo: () => unknown
  setupHandlers: () => unknown
  close: (error?: Error) => Promise<void>
}

let isMended = false

/** Call it before a dial; further calls do nothing. */
export function patchClient (prototype: ClientDial): void {
  if (isMended) return
  isMended = true
  const { close, startTLS } = prototype
  prototype.startTLS = function (this: ClientDial): unknown {
    // The client has no listener while it reads certificates: a reset would end the process.
    this.socket?.on('error', () => {})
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
