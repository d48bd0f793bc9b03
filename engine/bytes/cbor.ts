/**
 * CBOR: the form in which values travel and rest. Every piece is self-contained. Structures are
 * never shared between messages, because decoding such a message without its predecessors returns
 * garbage instead of failing.
 *
 * cbor-x encodes, but does not decode: without its optional native addon it drops a leading U+FEFF
 * from texts of over 64 bytes, so replicas with different installations would diverge.
 *
 * decodeCbor promises no shape: its callers check what they get.
 */
import { Encoder } from 'cbor-x/encode' // this entry point does not load the addon
import { bufferOf } from './byte-reader.js'

const cbor = new Encoder({
  useRecords: false,
  mapsAsObjects: true,
  tagUint8Array: false,
  variableMapSize: true,
  structuredClone: false
})

/** @returns bytes that may share their buffer with other results: copy them to keep them */
export function encodeCbor (value: unknown): Uint8Array {
  return cbor.encode(value)
}

/**
 * Byte strings in the result are views of `bytes`.
 * @throws RangeError unless the bytes are exactly one value without tags or indefinite lengths
 */
export function decodeCbor (bytes: Uint8Array): unknown {
  const decoder = new Decoder(bytes)
  const value = decoder.next()
  if (decoder.at !== bytes.length) throw new RangeError('bytes follow the CBOR value')
  return value
}

const OWN_PROPERTY = { enumerable: true, writable: true, configurable: true }

class Decoder {
  readonly #bytes: Uint8Array
  readonly #buffer: Buffer
  at = 0

  constructor (bytes: Uint8Array) {
    this.#bytes = bytes
    this.#buffer = bufferOf(bytes)
  }

  next (): unknown {
    const head = this.#buffer[this.#skip(1)] as number
    const major = head >> 5
    const info = head & 31
    if (major === 7) return this.#simple(info)
    if (major === 6 || info > 27) throw new RangeError(`CBOR head ${head} is not supported`)
    const count = this.#argument(info)
    if (major === 0) return count
    if (major === 1) return typeof count === 'bigint' ? -1n - count : -1 - count
    const length = Number(count)
    if (major === 2) return this.#bytes.subarray(this.#skip(length), this.at)
    if (major === 3) return this.#buffer.toString('utf8', this.#skip(length), this.at)
    return major === 4 ? this.#array(length) : this.#object(length)
  }

  /** Grows item by item, so that a forged length allocates nothing. */
  #array (length: number): unknown[] {
    const items: unknown[] = []
    while (items.length < length) items.push(this.next())
    return items
  }

  #object (length: number): Record<string, unknown> {
    const object: Record<string, unknown> = {}
    for (let i = 0; i < length; i++) {
      const name = this.next()
      if (typeof name !== 'string') throw new RangeError('a key of a CBOR map is not a text')
      const value = this.next()
      // A node may be named __proto__, and assigning to that key would replace the prototype.
      if (name === '__proto__') Object.defineProperty(object, name, { ...OWN_PROPERTY, value })
      else object[name] = value
    }
    return object
  }

  /** The number in a head. One of 64 bits is a bigint, which is not a valid value anywhere. */
  #argument (info: number): number | bigint {
    if (info < 24) return info
    const width = 1 << info - 24
    const at = this.#skip(width)
    return width === 8 ? this.#buffer.readBigUInt64BE(at) : this.#buffer.readUIntBE(at, width)
  }

  #simple (info: number): boolean | number | null | undefined {
    switch (info) {
      case 20:
        return false
      case 21:
        return true
      case 22:
        return null
      case 23:
        return undefined
      case 25:
        return halfFloat(this.#buffer.readUInt16BE(this.#skip(2)))
      case 26:
        return this.#buffer.readFloatBE(this.#skip(4))
      case 27:
        return this.#buffer.readDoubleBE(this.#skip(8))
      default:
        throw new RangeError(`CBOR simple value ${info} is not supported`)
    }
  }

  /** Moves past this many bytes. @returns where they begin */
  #skip (length: number): number {
    const from = this.at
    if (length > this.#bytes.length - from) throw new RangeError('the CBOR value ends too early')
    this.at += length
    return from
  }
}

/** The number that these 16 bits stand for in IEEE 754 half precision. */
export function halfFloat (bits: number): number {
  const sign = bits >= 0x8000 ? -1 : 1
  const exponent = bits >> 10 & 31
  const fraction = bits & 1023
  if (exponent === 31) return fraction === 0 ? sign * Infinity : NaN
  return sign * (exponent === 0 ? fraction * 2 ** -24 : (fraction + 1024) * 2 ** (exponent - 25))
}

/**
 * Whether the bytes are exactly one value of the plain kind that our writers make: without tags,
 * without indefinite lengths, without lengths that exceed the bytes, and nested at most `maxDepth`
 * deep. Check bytes from outside with it before decoding them: the decoder recurses.
 */
export function isPlainCbor (bytes: Uint8Array, maxDepth: number): boolean {
  return plainLength(bytes, maxDepth) === bytes.length
}

/** The plain value that the bytes are, or undefined where they are none. */
export function decodePlain (bytes: Uint8Array, maxDepth: number): unknown {
  if (!isPlainCbor(bytes, maxDepth)) return undefined
  try {
    return decodeCbor(bytes)
  } catch {
    return undefined
  }
}

/** The length of the plain value that the bytes begin with, or -1 where there is none. */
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
