/**
 * The envelope of every message tells which format the message has, whether it is whole, and which
 * part of a larger one it is. A message that does not check out is refused before its
 * content is looked at.
 *
 *   0  2 bytes  'MP'
 *   2  1 byte   format version
 *   3  1 byte   kind
 *   4  4 bytes  checksum of everything behind it, and of the subject it was sent on: a message that
 *               turns up on another subject, and so in another group, cache or cluster, is refused
 *               like a damaged one
 *   8  4 bytes  message id, chosen by the sender
 *   12 2 bytes  part number   14 2 bytes  number of parts
 *   16 ...      content: a self-contained CBOR value, cut into parts when it is too large for the
 *               transport
 */
import { EnvelopeError } from '../../engine/errors.js'
import { checksum32, hash32 } from '../../engine/base/hash.js'
import { listOf } from '../../engine/base/pieces.js'
import type { Limits } from '../../engine/limits.js'

export const MESSAGE_KINDS = {
  heartbeat: 1,
  deltas: 2,
  ack: 3,
  hint: 4,
  hello: 5,
  request: 6,
  reply: 7
} as const
export type MessageKind = keyof typeof MESSAGE_KINDS

/** Raise this with any message change that a process of the last release would misread. */
const VERSION = 7
/**
 * Earlier formats leave the version out of the checksum. The first release has format 1, and its
 * messages must be recognised as another release, not as corrupt.
 */
const FIRST_CHECKED_VERSION = 3
const HEADER_BYTES = 16
const KIND_NAMES = new Map<number, MessageKind>(
  Object.entries(MESSAGE_KINDS).map(([name, code]) => [code, name as MessageKind])
)

export interface Part {
  readonly kind: MessageKind
  readonly id: number
  readonly part: number
  readonly parts: number
  readonly content: Uint8Array
}

/**
 * Encodes a message as one or more parts of at most `maxBytes` each. They are valid only on
 * `subject`.
 * @throws EnvelopeError if it has too many bytes or needs too many parts
 */
export function encodeParts (
  kind: MessageKind,
  id: number,
  content: Uint8Array,
  maxBytes: number,
  subject: string,
  limits: Limits
): Uint8Array[] {
  const subjectHash = hash32(subject)
  const capacity = Math.min(maxBytes, limits.maxPartBytes) - HEADER_BYTES
  const parts = Math.max(1, Math.ceil(content.length / capacity))
  if (content.length > limits.maxWholeMessageBytes) {
    throw new EnvelopeError(
      'too-large',
      `${content.length} bytes, at most ${limits.maxWholeMessageBytes} are allowed`
    )
  }
  if (parts > limits.maxParts) {
    throw new EnvelopeError(
      'too-large',
      `${content.length} bytes need ${parts} parts, at most ${limits.maxParts} are allowed`
    )
  }
  return listOf(parts, part => {
    const slice = content.subarray(part * capacity, (part + 1) * capacity)
    // Every byte is written below. Avoid Node's buffer pool: an adapter that clones the buffer
    // would send the whole pool.
    const bytes = Buffer.allocUnsafeSlow(HEADER_BYTES + slice.length)
    bytes[0] = 0x4d
    bytes[1] = 0x50
    bytes[2] = VERSION
    bytes[3] = MESSAGE_KINDS[kind]
    bytes.writeUInt32BE(id, 8)
    bytes.writeUInt16BE(part, 12)
    bytes.writeUInt16BE(parts, 14)
    bytes.set(slice, HEADER_BYTES)
    bytes.writeUInt32BE(checksumOf(bytes, subjectHash), 4)
    return new Uint8Array(bytes.buffer, 0, bytes.length)
  })
}

/**
 * @throws EnvelopeError unless the bytes are an intact part in this format, sent on this subject
 */
export function decodePart (bytes: Uint8Array, subject: string, limits: Limits): Part {
  if (bytes.length < HEADER_BYTES || bytes[0] !== 0x4d || bytes[1] !== 0x50) {
    throw new EnvelopeError('foreign', 'it is not a Millpond message')
  }
  if (numberAt(bytes, 4, 4) !== checksumOf(bytes, hash32(subject))) {
    throw new EnvelopeError('checksum', 'its checksum does not match')
  }
  if (bytes[2] !== VERSION) {
    throw new EnvelopeError(
      'version',
      `it has format ${bytes[2]}, but this release reads format ${VERSION}`
    )
  }
  const kind = KIND_NAMES.get(bytes[3] ?? 0)
  const part = numberAt(bytes, 12, 2)
  const parts = numberAt(bytes, 14, 2)
  if (kind === undefined) throw new EnvelopeError('kind', `unknown message kind ${bytes[3]}`)
  if (parts === 0 || part >= parts || parts > limits.maxParts) {
    throw new EnvelopeError('parts', `invalid part number: ${part} of ${parts}`)
  }
  return { kind, id: numberAt(bytes, 8, 4), part, parts, content: bytes.subarray(HEADER_BYTES) }
}

/**
 * Copies a part as if a release with another format version had sent it. Used for fault injection.
 */
export function withFormatVersion (version: number, part: Uint8Array, subject: string): Uint8Array {
  const copy = Buffer.from(part)
  copy[2] = version
  if (copy.length >= HEADER_BYTES) copy.writeUInt32BE(checksumOf(copy, hash32(subject)), 4)
  return copy
}

/**
 * Mixes version, kind and subject into the checksum of the remaining bytes. Later formats must keep
 * this checksum, because it distinguishes another release from a corrupt version byte.
 */
function checksumOf (bytes: Uint8Array, subjectHash: number): number {
  const version = bytes[2] ?? 0
  const head = (version < FIRST_CHECKED_VERSION ? 0 : version << 8) | (bytes[3] ?? 0)
  return (checksum32(bytes.subarray(8)) ^ Math.imul(head, 0x9e3779b1) ^ subjectHash) >>> 0
}

/** Reads a big-endian number. Creating a DataView would take longer than reading the header. */
function numberAt (bytes: Uint8Array, from: number, length: number): number {
  let number = 0
  for (let i = 0; i < length; i++) number = number << 8 | bytes[from + i] as number
  return number >>> 0
}
