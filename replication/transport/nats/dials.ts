/**
 * Why dials fail. The client tells that of the first one only, and not where a server hangs up on
 * a certificate. It also ends a connection for good whose authenticator throws (SPEC N4).
 */
import { ConfigError, type ConnectionError } from '../../../engine/errors.js'
import { expiredOf, proofOf, type NatsProof, type SignerOf } from './credentials.js'
import { cannotConnect, isOfOwnCertificate, isOfTls, loginRefused } from './nats-errors.js'
import type { NatsOptions } from './nats-options.js'

export class Dials {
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
  #unreadable: ConfigError | undefined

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

  succeeded (): void {
    this.#failure = undefined
  }

  /** A socket has ended with this error. That a server is away is no news. */
  ended (cause: unknown): void {
    if (!isOfTls(cause)) return
    this.#note(this.errorOf(cause))
    this.isHopeless = this.servers.length === 1 && isOfOwnCertificate(cause)
    if (this.isHopeless) this.#giveUp()
  }

  refused (cause: unknown): void {
    this.#note(this.#unreadable ?? loginRefused(this.servers, cause, this.options, this.#expired))
  }

  /** For a first connection that has failed. */
  errorOf (cause: unknown): ConfigError | ConnectionError {
    if (!isOfTls(cause)) return this.#failure ?? cannotConnect(this.servers, cause)
    return cannotConnect(this.servers, cause, this.options.tls, this.#expired)
  }

  get #expired (): string | undefined {
    return expiredOf(this.options, Date.now())
  }

  #note (failure: ConfigError | ConnectionError): void {
    const isNews = failure.message !== this.#failure?.message
    this.#failure = failure
    if (isNews && !this.leaving) this.onFailure(failure)
  }
}
