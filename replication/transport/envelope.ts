/**
 * Message framing: the envelope of every message, and the splitting of content that is too large
 * for one message.
 *
 * The envelope gives the format version, a checksum, and the position of a part within a larger
 * message. A message that fails these checks is refused before its content is decoded.
 *
 *   offset  bytes
 *   0       2      'MP'
 *   2       1      format version
 *   3       1      kind
 *   4       4      checksum of the following bytes and of the subject. So a message that arrives
 *                  on another subject, and so for another group, cache or cluster, is refused
 *   8       4      message id, chosen by the sender
 *   12      2      part number
 *   14      2      number of parts
 *   16      ...    content: a self-contained CBOR value, split into parts if it is too large
 */
import { listOf, packIntoBatches } from '../../engine/base/collections.js'
import { checksum32, hash32 } from '../../engine/base/hash.js'
import { EnvelopeError } from '../../engine/errors.js'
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
const VERSION = 8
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

/*
 * Reassembles messages from their parts. Incomplete messages are bounded in number and in bytes,
 * and the oldest one is dropped first.
 */

interface PartialMessage {
  readonly parts: Array<Uint8Array | undefined>
  missing: number
  bytes: number
}

/**
 * Incomplete multi-part messages on one connection. More than this means that some have lost a
 * part, so the oldest is dropped.
 */
export const MAX_PARTIAL_MESSAGES = 64

export class Assembler {
  readonly #unfinished = new Map<string, PartialMessage>()
  readonly #limits: Limits
  #bytes = 0

  constructor (limits: Limits) {
    this.#limits = limits
  }

  /** The number of incomplete messages. */
  get unfinished (): number {
    return this.#unfinished.size
  }

  /**
   * Adds one part.
   * @param name identifies the message, together with the id in its parts
   * @returns the whole content, or null while parts are missing
   */
  add (name: string, { id, part, parts, content }: Part): Uint8Array | null {
    if (parts === 1) return content
    const message = this.#message(`${name} ${id}`, parts)
    if (message.parts[part] !== undefined) return null
    message.parts[part] = content
    message.bytes += content.length
    this.#bytes += content.length
    if (--message.missing > 0) {
      this.#freeCapacity()
      return null
    }
    this.#forget(`${name} ${id}`)
    const whole = Buffer.concat(message.parts as Uint8Array[])
    // Return a plain Uint8Array, or byte values in the content would be decoded as Buffers.
    return new Uint8Array(whole.buffer, whole.byteOffset, whole.length)
  }

  /** Drops the incomplete messages with this name. */
  forget (name: string): void {
    for (const each of this.#unfinished.keys()) {
      if (each.startsWith(`${name} `)) this.#forget(each)
    }
  }

  clear (): void {
    this.#unfinished.clear()
    this.#bytes = 0
  }

  #message (name: string, parts: number): PartialMessage {
    const known = this.#unfinished.get(name)
    if (known?.parts.length === parts) return known
    this.#forget(name)
    const message = {
      parts: new Array<Uint8Array | undefined>(parts).fill(undefined),
      missing: parts,
      bytes: 0
    }
    this.#unfinished.set(name, message)
    return message
  }

  #freeCapacity (): void {
    const { maxPartialBytes } = this.#limits
    for (const oldest of this.#unfinished.keys()) {
      if (this.#unfinished.size <= MAX_PARTIAL_MESSAGES && this.#bytes <= maxPartialBytes) return
      this.#forget(oldest)
    }
  }

  #forget (name: string): void {
    this.#bytes -= this.#unfinished.get(name)?.bytes ?? 0
    this.#unfinished.delete(name)
  }
}

/*
 * Paging for lists that have a committed cursor or a state vector for each shard. A cache may have
 * millions of these, and each may take many kilobytes, because it lists incarnations. So a message
 * is bounded both in items and in bytes, and fits even if the network accepts only small messages.
 */

/** The last element is the encoded cursor or state vector. */
type ShardItem = readonly [...unknown[], Uint8Array]

type PageLimits = Pick<Limits, 'maxItemsPerRequest' | 'maxDiffReplyBytes'>

function bytesOf (item: ShardItem): number {
  return (item[item.length - 1] as Uint8Array).length
}

/**
 * Splits the list into as many requests as needed.
 * @param maxItems the most items in one request. Default: limits.maxItemsPerRequest
 */
export function splitIntoRequests<T extends ShardItem> (
  list: readonly T[],
  capacity: PageLimits,
  maxItems = capacity.maxItemsPerRequest
): T[][] {
  return packIntoBatches(list, bytesOf, { maxItems, maxBytes: capacity.maxDiffReplyBytes })
    .map(({ items }) => items)
}

/** The first items of the list, as many as fit into one message. */
export function asManyAsFit<T extends ShardItem> (list: Iterable<T>, capacity: PageLimits): T[] {
  const answer: T[] = []
  let bytes = 0
  for (const item of list) {
    if (answer.length >= capacity.maxItemsPerRequest || bytes >= capacity.maxDiffReplyBytes) break
    answer.push(item)
    bytes += bytesOf(item)
  }
  return answer
}

/** Whether a reply is a full page, so that the client has to ask for more. */
export function mayHaveMore (answer: readonly ShardItem[], capacity: PageLimits): boolean {
  return answer.length >= capacity.maxItemsPerRequest ||
    answer.reduce((sum, item) => sum + bytesOf(item), 0) >= capacity.maxDiffReplyBytes
}
