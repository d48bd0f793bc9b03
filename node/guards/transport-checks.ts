/**
 * Validation of a transport and its messages. Each message is read once and only the copy is passed
 * on, so the library never sees properties that change or throw.
 */
import { isBytes } from '../../engine/checks/plain.js'
import type { Limits } from '../../engine/limits.js'
import { assertSubject } from '../../replication/transport/subjects-match.js'
import type { IncomingMessage } from '../../replication/transport/transport.js'
import { describeRejected } from './checks.js'

type GivenMessage = { readonly [part in keyof IncomingMessage]?: unknown }

/** @throws TypeError naming the invalid property; what the message's getters throw */
export function checkedMessage (given: unknown, limits: Limits): IncomingMessage {
  if (typeof given !== 'object' || given === null) {
    throw new TypeError(`a transport must deliver messages, but it delivered ${describeRejected(given)}`)
  }
  const { subject, bytes, replyTo, noResponders } = given as GivenMessage
  if (!isSubject(subject, limits)) throw invalidMessage('subject', subject, 'a subject')
  if (!isBytes(bytes)) throw invalidMessage('bytes', bytes, 'a Uint8Array')
  if (replyTo !== undefined && !isSubject(replyTo, limits)) {
    throw invalidMessage('replyTo', replyTo, 'a subject, or absent')
  }
  if (noResponders !== undefined && noResponders !== true) {
    throw invalidMessage('noResponders', noResponders, 'true, or absent')
  }
  return {
    subject,
    bytes,
    ...replyTo === undefined ? undefined : { replyTo },
    ...noResponders === undefined ? undefined : { noResponders }
  }
}

function invalidMessage (part: keyof IncomingMessage, value: unknown, must: string): TypeError {
  return new TypeError(
    `a transport delivered a message whose ${part} is ${describeRejected(value)}; it must be ${must}`
  )
}

/** @throws TypeError if it is not a boolean */
export function checkConnected (given: unknown): boolean {
  if (typeof given === 'boolean') return given
  throw new TypeError(
    `a transport must call the listener of onConnection with true or false, got ${describeRejected(given)}`
  )
}

/** @throws TypeError if it is not a valid subject prefix for replies */
export function checkInbox (inbox: unknown, limits: Limits): string {
  if (isSubject(inbox, limits)) return inbox
  throw new TypeError(
    'network.connect must return a Transport: inbox must be a unique subject prefix, made of ' +
      `tokens without '*' and '>', got ${describeRejected(inbox)}`
  )
}

export function isMessageBytes (bytes: unknown, { minMessageBytes }: Limits): bytes is number {
  return typeof bytes === 'number' && Number.isSafeInteger(bytes) && bytes >= minMessageBytes
}

/** @throws TypeError if it is not an integer, or is too small for the protocol's messages */
export function checkMaxMessageBytes (bytes: unknown, limits: Limits): number {
  if (isMessageBytes(bytes, limits)) return bytes
  throw new TypeError(
    'network.connect must return a Transport: maxMessageBytes must be a whole number of ' +
      `bytes from ${limits.minMessageBytes} up, got ${describeRejected(bytes)}`
  )
}

/** @throws TypeError if it is neither a boolean nor undefined */
export function checkIsWhole (isWhole: unknown): boolean {
  if (isWhole === undefined || typeof isWhole === 'boolean') return isWhole === true
  throw new TypeError(
    'network.connect must return a Transport: isWhole must be true or false, or absent, got ' +
      describeRejected(isWhole)
  )
}

function isSubject (given: unknown, limits: Limits): given is string {
  if (typeof given !== 'string') return false
  try {
    assertSubject(given, limits)
    return true
  } catch {
    return false
  }
}
