/** The errors of a NATS connection, in words: where it failed, why, and what to do about it. */
import { shortened } from '../../../engine/checks/plain.js'
import { messageOf } from '../../../engine/base/thrown.js'
import { ConnectionError } from '../../../engine/errors.js'

export function loginRefused (servers: readonly string[], cause: Error): ConnectionError {
  return new ConnectionError(
    `NATS at ${listed(servers)} refused the login (${
      messageOf(cause)
    }): check user and pass, or token`,
    cause
  )
}

export function cannotConnect (servers: readonly string[], cause: unknown): ConnectionError {
  const reason = messageOf(cause)
  return new ConnectionError(
    `cannot connect to NATS at ${listed(servers)} (${reason}): ${adviceOn(reason)}`,
    cause
  )
}

/** The client has no codes for these. A server that misses a certificate just hangs up. */
function adviceOn (reason: string): string {
  if (/^tls$|SSL|certificate|doesn't exist/.test(reason)) {
    return 'check that both sides use TLS, and that each can read and trusts the certificates'
  }
  const ofSilence = reason === 'TIMEOUT' ? 'give a client certificate if it demands one, ' : ''
  return `start nats-server there, ${ofSilence}or correct the servers option`
}

export function messagesTooSmall (
  servers: readonly string[],
  maxBytes: number,
  neededBytes: number
): ConnectionError {
  return new ConnectionError(
    `NATS at ${listed(servers)} takes messages of at most ${maxBytes} bytes: set max_payload to ` +
      `${neededBytes} or more there`
  )
}

export function notConfirmed (name: string, cause?: unknown): ConnectionError {
  return new ConnectionError(
    `${name} lost its connection to NATS before its messages were confirmed`,
    cause
  )
}

/** An error that the server reports on its own, about a permission or anything else. */
export interface ServerError {
  readonly data: unknown
  readonly permissionContext?: { readonly operation: string, readonly subject: string }
}

export function reportedBy ({ data, permissionContext }: ServerError): ConnectionError {
  if (permissionContext === undefined) {
    return new ConnectionError(`NATS reported an error: ${messageOf(data)}`)
  }
  const refused = permissionContext.operation === 'publish' ? 'publishing on' : 'subscribing to'
  return new ConnectionError(
    `NATS refused ${refused} ${permissionContext.subject}: the user lacks the permission`
  )
}

function listed (servers: readonly string[]): string {
  return shortened(servers.map(server => shortened(server, 200)).join(', '), 1000)
}
