/**
 * CBOR, the encoding of values in messages and on disk. Each encoded value is self-contained.
 * Structures are never shared between messages, because decoding such a message without its
 * predecessors returns garbage instead of failing.
 *
 * decodeCbor does not validate its result. Callers must check for forged tags and foreign classes.
 */
import type { Decoder as CborDecoder } from 'cbor-x'
import * as decoding from 'cbor-x/decode-no-eval'
import { Encoder } from 'cbor-x/encode'
import { textOf } from './bytes.js'

/** The declarations of this entry point do not resolve under NodeNext, and lack the hook. */
interface Decoding {
  Decoder: typeof CborDecoder
  /** The hook through which cbor-x uses its native addon. */
  setExtractor: (
    extract: (from: number, end: number, length: number, bytes: Uint8Array) => string
  ) => void
}

// Without its optional addon, cbor-x drops a leading U+FEFF from texts of over 64 bytes, so
// replicas with different installations would diverge. Neither entry point above loads the addon,
// and this decoder is a separate copy from the one that `import 'cbor-x'` gives an application.
const { Decoder, setExtractor } = decoding as unknown as Decoding
setExtractor((from, _end, length, bytes) => textOf(bytes, from, from + length))

const OPTIONS = {
  useRecords: false,
  mapsAsObjects: true,
  tagUint8Array: false,
  variableMapSize: true,
  structuredClone: false
}
const encoder = new Encoder(OPTIONS)
const decoder = new Decoder(OPTIONS)

/** @returns bytes that may share their buffer with other results: copy them to keep them */
export function encodeCbor (value: unknown): Uint8Array {
  return encoder.encode(value)
}

/** @throws Error when the bytes are not exactly one CBOR value */
export function decodeCbor (bytes: Uint8Array): unknown {
  return decoder.decode(bytes) as unknown
}

/**
 * Whether the bytes are exactly one plain value, as Millpond writes them: without tags, indefinite
 * lengths, or lengths that exceed the input. For any other value, the size of the input does not
 * bound the cost of decoding. Five bytes can announce an array of hundreds of megabytes, and shared
 * references can expand without end.
 */
export function isPlainCbor (bytes: Uint8Array, maxDepth: number): boolean {
  return plainLength(bytes, maxDepth) === bytes.length
}

/** Decodes a plain value. Returns undefined if the bytes are not exactly one plain value. */
export function decodePlain (bytes: Uint8Array, maxDepth: number): unknown {
  if (!isPlainCbor(bytes, maxDepth)) return undefined
  try {
    return decodeCbor(bytes)
  } catch {
    return undefined
  }
}

/** The length of the plain value at the start of the bytes, or -1 if there is none. */
export function plainLength (bytes: Uint8Array, maxDepth: number): number {
  return endOfItem(bytes, 0, maxDepth)
}

/** Where the item at `at` ends, or -1 when it is not plain. */
function endOfItem (bytes: Uint8Array, at: number, depth: number): number {
  const head = bytes[at]
  if (head === undefined) return -1
  const major = head >> 5
  const info = head & 31
  let next = at + 1
  let count = info
  if (info >= 24) {
    const width = 1 << (info - 24)
    if (info > 27 || next + width > bytes.length) return -1
    count = 0
    for (let i = 0; i < width; i++) count = count * 256 + (bytes[next + i] as number)
    next += width
  }
  if (major < 2) return next // integers
  // false, true, null, floats
  if (major > 5) return major === 7 && ((info >= 20 && info <= 22) || info >= 25) ? next : -1
  if (count > bytes.length - next) return -1
  if (major < 4) return next + count // bytes, text
  if (depth === 0) return -1
  for (let items = major === 4 ? count : count * 2; items > 0 && next !== -1; items--) {
    next = endOfItem(bytes, next, depth - 1)
  }
  return next
}
