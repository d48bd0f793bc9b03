/**
 * The form of the public API on the wire: JSON with bytes in it, and errors. It is the same over
 * NATS and over HTTP.
 *
 * Bytes are `{"$bytes": base64}`. A user's object that looks like that gets one more `$`. No other
 * name is escaped, so that a client without any decoding reads `$ref` as `$ref`.
 */
import { messageOf } from '../../engine/base/thrown.js'
import { isPlainObject, shortened } from '../../engine/checks/arguments.js'
import { BadRequestError, LimitError, MillpondError, type Changed } from '../../engine/errors.js'

export interface ApiReply {
  /** As in HTTP. */
  readonly status: number
  readonly body: Uint8Array
  /** The message of an error. */
  readonly problem?: string
}

export const OK = 200

export function okReply (json: string): ApiReply {
  return { status: OK, body: Buffer.from(json) }
}

const BYTES = '$bytes'
const LIKE_BYTES = /^\$+bytes$/
/** Every integer that may be rounded matches this, and most requests do not. */
const LONG_INTEGER = /[:,[\s]-?\d{16,}[,\]}\s]/
const utf8 = new TextDecoder('utf-8', { fatal: true })

/** An empty body counts as `{}`. @throws BadRequestError */
export function parseBody (body: Uint8Array): object {
  let value: unknown
  try {
    const text = utf8.decode(body) || '{}'
    value = LONG_INTEGER.test(text) ? JSON.parse(text, refuseRounded) : JSON.parse(text)
  } catch (error) {
    if (error instanceof BadRequestError) throw error
    throw new BadRequestError(`the request is not JSON in UTF-8: ${messageOf(error)}`)
  }
  if (!isPlainObject(value)) throw new BadRequestError('the request must be a JSON object')
  return value
}

function refuseRounded (_: string, value: unknown, { source = '' }: { source?: string } = {}) {
  if (typeof value !== 'number' || Number.isSafeInteger(value) || /[.e]/i.test(source)) return value
  throw new BadRequestError(
    `the integer ${shortened(source)} is beyond 2^53, and would be rounded. Send it as a string`
  )
}

/**
 * Decodes the bytes in parsed JSON, in place.
 * @param depth deeper values are left unchanged, and the cache rejects them
 * @throws BadRequestError
 */
export function fromJson (value: unknown, depth: number): unknown {
  if (typeof value !== 'object' || value === null || depth < 0) return value
  const members = value as Record<string, unknown>
  const names = Object.keys(members)
  for (const name of names) {
    const member = members[name]
    if (typeof member === 'object') members[name] = fromJson(member, depth - 1)
  }
  const [name = ''] = names
  if (names.length !== 1 || !LIKE_BYTES.test(name)) return value
  const text = members[name]
  if (name !== BYTES) return { [name.slice(1)]: text }
  const bytes = Buffer.from(typeof text === 'string' ? text : '', 'base64')
  if (bytes.toString('base64') === text) return new Uint8Array(bytes)
  throw new BadRequestError(`${BYTES} must be standard base64 with padding`)
}

const { rawJSON } = JSON as unknown as { readonly rawJSON: (text: string) => unknown }

/** Prepares a stored value for `JSON.stringify`. Most values need no change, and are not copied. */
export function toJson (value: unknown): unknown {
  // The digits of a large whole number would be refused if a client wrote them back.
  if (typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER) {
    return Number.isFinite(value) ? rawJSON(value.toExponential()) : value
  }
  if (typeof value !== 'object' || value === null) return value
  if (value instanceof Uint8Array) return { [BYTES]: Buffer.from(value).toString('base64') }
  if (Array.isArray(value)) return value.map(toJson)
  let members = value as Record<string, unknown>
  const names = Object.keys(members)
  for (const name of names) {
    const member = toJson(members[name])
    if (member === members[name]) continue
    if (members === value) members = { ...members }
    members[name] = member
  }
  const [name = ''] = names
  return names.length === 1 && LIKE_BYTES.test(name) ? { [`$${name}`]: members[name] } : members
}

/** Room in a reply for all but its lists: a token, or a position with some keys in it. */
export const ENVELOPE_BYTES = 1024

/** Collects the items of a reply's lists as JSON, while they fit into one message. */
export class ReplySpace {
  #leftBytes: number

  constructor (maxBytes: number) {
    this.#leftBytes = maxBytes - ENVELOPE_BYTES
  }

  /** @returns whether the item fits. It then takes up its space */
  take (json: string): boolean {
    const bytes = Buffer.byteLength(json) + 1
    if (bytes > this.#leftBytes) return false
    this.#leftBytes -= bytes
    return true
  }
}

/** @param remedy completes the sentence "Raise max_payload of the NATS servers, or" */
export function recordTooLarge (key: string, maxBytes: number, remedy: string): LimitError {
  return new LimitError(
    `the record ${JSON.stringify(key)} does not fit as JSON into a message of ${maxBytes} bytes. ` +
      `Raise max_payload of the NATS servers, or ${remedy}`
  )
}

/* Errors. */

export interface ErrorBody {
  readonly code: string
  readonly message: string
  readonly changed: Changed
  readonly retryable: boolean
}

const MAX_MESSAGE_CHARS = 2000

const STATUS_OF_CODE: ReadonlyMap<string, number> = new Map([
  ...['BAD_REQUEST', 'CONFIG_INVALID', 'VALUE_REFUSED', 'QUERY_REFUSED', 'NOT_INDEXED',
    'CURSOR_INVALID', 'VERSION_IN_FUTURE'].map(code => [code, 400] as const),
  ['PERMISSION_DENIED', 403],
  ['LIMIT_EXCEEDED', 413],
  ['TOO_BUSY', 429],
  ['INTERNAL', 500],
  ['TIMEOUT', 504],
  ['OUTCOME_UNKNOWN', 504]
])

export function errorBodyOf (thrown: unknown): ErrorBody {
  const message = shortened(messageOf(thrown), MAX_MESSAGE_CHARS)
  if (thrown instanceof TypeError) {
    return { code: 'BAD_REQUEST', message, changed: 'no', retryable: false }
  }
  if (!(thrown instanceof MillpondError)) {
    return { code: 'INTERNAL', message, changed: 'maybe', retryable: false }
  }
  const { code, changed, retryable } = thrown
  // Only this node is closing, and the next request goes to another one.
  if (code === 'CLOSED') {
    return { code: 'UNAVAILABLE', message, changed, retryable: changed === 'no' }
  }
  return { code, message, changed, retryable }
}

/** @param status default: by the code of the error */
export function errorReply (error: ErrorBody, status?: number): ApiReply {
  return {
    status: status ?? STATUS_OF_CODE.get(error.code) ?? (error.retryable ? 503 : 409),
    body: Buffer.from(JSON.stringify(error)),
    problem: error.message
  }
}
