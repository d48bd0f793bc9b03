/**
 * The options of a NATS connection, checked before a server is dialled.
 *
 * The client silently ignores credentials inside a URL, so those are refused. Two of its defaults
 * are replaced: it would give up after ten attempts, and notice a half-open connection only after
 * six minutes.
 */
import { assertBounds } from '../../../engine/checks/bounds.js'
import { assertMethods } from '../../../engine/checks/has-calls.js'
import { describe, shortened } from '../../../engine/checks/plain.js'
import { ConfigError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import type { Random, Timers } from '../../../engine/ports.js'
import { intervals } from '../../../engine/timing.js'
import { assertSubject, tokenOf } from '../subjects-match.js'
import type { DialListener } from './client-patches.js'
import type { NatsAuthenticator, NatsCredentials } from './credentials.js'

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
  if (typeof options.name !== 'string') {
    throw new TypeError(`name of connectNats must be a string, got ${describe(options.name)}`)
  }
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

/** The pause before a server is dialled again. */
export function redialDelayMs ({ random }: NatsOptions): number {
  return intervals.natsReconnectWaitMs + fractionOf(random) * intervals.natsReconnectJitterMs
}

function fractionOf (random: Random): number {
  return random.uint32() / 2 ** 32
}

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
    pingInterval: intervals.natsPingIntervalMs,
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
 * masked.
 */
export function withoutLogin (servers: string): string {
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
