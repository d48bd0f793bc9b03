/**
 * The dials of one connection: how long each may take, and why it has failed (SPEC N4).
 *
 * The client has one timeout for a whole dial. That cannot both pass over a dead server soon and
 * wait for a slow login, so the greeting and the login each have their own here.
 */
import { messageOf } from '../../../engine/base/thrown.js'
import { ConfigError, type ConnectionError } from '../../../engine/errors.js'
import type { Timer } from '../../../engine/ports.js'
import { intervals } from '../../../engine/timing.js'
import type { Dial, DialledServer, DialListener } from './client-patches.js'
import { expiredCredential, loginOf, type NatsLogin, type SignerOf } from './credentials.js'
import { cannotConnect, isLoginRefusal, isServerFull, isTlsRefusal, loginRefused,
  type DialStage } from './nats-errors.js'
import type { NatsOptions } from './nats-options.js'

/**
 * Kinds of failure, from the least to the most informative. Retrying does not help after a refusal.
 */
const FAILURE_RANKS = { unreachable: 0, unfinished: 1, full: 2, refused: 3 } as const

interface Failure {
  readonly rank: number
  readonly error: ConfigError | ConnectionError
}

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
  #greetingMs: number = intervals.natsDialTimeoutMs
  #loginMs: number
  #wasGreetingLate = false

  constructor (
    private readonly options: NatsOptions,
    readonly servers: readonly string[],
    private readonly signerOf: SignerOf
  ) {
    this.timeoutMs = options.connectTimeoutMs ?? intervals.natsConnectTimeoutMs
    // With one server there is no other to try, so nothing is gained by starting a login again.
    this.#loginMs = Math.max(intervals.natsDialTimeoutMs, servers.length > 1 ? 0 : this.timeoutMs)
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
    return { rank: stage === 'connect' ? FAILURE_RANKS.unreachable : FAILURE_RANKS.unfinished, error }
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
    if (failure.rank < FAILURE_RANKS.full || this.#reported.get(server) === failure.error.message) return
    this.#reported.set(server, failure.error.message)
    if (!this.#isStopped) this.onFailure(failure.error)
  }
}
