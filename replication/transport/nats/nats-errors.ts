/**
 * Error messages for a NATS connection. Each says where it failed, why, and what to do about it.
 */
import { shortened } from '../../../engine/checks/plain.js'
import { messageOf } from '../../../engine/base/thrown.js'
import { ConnectionError } from '../../../engine/errors.js'
import { LOGIN_SECRETS, type NatsCredentials, type NatsTls } from './credentials.js'

/** How far a dial has come. With `handshakeFirst`, the TLS handshake precedes the greeting. */
export type DialStage = 'connect' | 'greeting' | 'handshake' | 'login' | 'connected'

/** @param expired the description of a credential that has expired */
export function loginRefused (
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

export const SOCKET_CLOSED = 'the socket was closed'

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
export function isTlsRefusal (cause: unknown): boolean {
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
