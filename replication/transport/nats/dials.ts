/**
 * Why dials fail. The client tells that of the first one only, and not where a server hangs up on
 * a certificate. It also ends a connection for good whose authenticator throws (SPEC N4).
 *
 * A refusal names the server that has refused. That may be one which another server has advertised.
 */
import { messageOf } from '../../../engine/base/thrown.js'
import { ConfigError, type ConnectionError } from '../../../engine/errors.js'
import type { DialledServer, DialListener } from './client-patches.js'
import { expiredOf, proofOf, type NatsProof, type SignerOf } from './credentials.js'
import { cannotConnect, isOfOwnCertificate, isOfTls, loginRefused } from './nats-errors.js'
import type { NatsOptions } from './nats-options.js'

export class Dials implements DialListener {
  hostName: string | undefined
  /** Once it is set, no dial succeeds any more. */
  leaving = false
  /** Hears each new reason for which a connection that was there does not come back. */
  onFailure: (error: Error) => void = () => {}
  /** The only server has hung up on the certificate of this side. */
  isHopeless = false
  #giveUp = (): void => {}
  readonly refusal = new Promise<void>(resolve => this.#giveUp = resolve)
  /** Since the last dial that succeeded. */
  #failure: ConfigError | ConnectionError | undefined
  /** By server, the last reason since then: servers that refuse in turn are no news. */
  readonly #told = new Map<string, string>()
  #unreadable: ConfigError | undefined
  #reached: string | undefined

  constructor (
    private readonly options: NatsOptions,
    private readonly servers: readonly string[],
    private readonly signerOf: SignerOf
  ) {}

  /** It is empty where a file cannot be read: the server refuses that, and is dialled again. */
  proof (nonce?: string): NatsProof {
    this.#unreadable = undefined
    try {
      return proofOf(this.options, this.signerOf, nonce)
    } catch (error) {
      if (!(error instanceof ConfigError)) throw error
      this.#unreadable = error
      return {}
    }
  }

  /** The server that has greeted last; before that, all that were given. */
  get present (): readonly string[] {
    return this.#reached === undefined ? this.servers : [this.#reached]
  }

  reached (server: DialledServer): void {
    this.#reached = this.#nameOf(server)
    if (server.tlsName !== '') this.hostName = server.tlsName
    this.options.onSocket?.(this.#reached)
  }

  succeeded (): void {
    this.#failure = undefined
    this.#told.clear()
  }

  /** That a server is away is no problem of its own: the loss of the connection tells it. */
  ended (server: DialledServer, cause: unknown): void {
    const name = this.#nameOf(server)
    this.options.onSocket?.(name, cause ? messageOf(cause) : 'the socket was closed')
    if (!isOfTls(cause)) return
    this.#note(name, cannotConnect([name], cause, this.options.tls, this.#expired))
    this.isHopeless = this.servers.length === 1 && isOfOwnCertificate(cause)
    if (this.isHopeless) this.#giveUp()
  }

  refused (cause: unknown): void {
    const { present, options } = this
    if (this.#unreadable !== undefined) this.#note('', this.#unreadable) // it is of no server
    else this.#note(present.join(), loginRefused(present, cause, options, this.#expired))
  }

  /** For a first connection that has failed. */
  errorOf (cause: unknown): ConfigError | ConnectionError {
    return this.#failure ?? cannotConnect(this.servers, cause, this.options.tls, this.#expired)
  }

  get #expired (): string | undefined {
    return expiredOf(this.options, Date.now())
  }

  #nameOf ({ src, tlsName }: DialledServer): string {
    return tlsName === '' || this.servers.includes(src) ? src : `${src} as ${tlsName}`
  }

  #note (server: string, failure: ConfigError | ConnectionError): void {
    this.#failure = failure
    if (this.#told.get(server) === failure.message) return
    // A host name may have new addresses without end.
    if (this.#told.size >= this.options.limits.maxStatusItems) this.#told.clear()
    this.#told.set(server, failure.message)
    if (!this.leaving) this.onFailure(failure)
  }
}
