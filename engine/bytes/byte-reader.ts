/** Reads what ByteWriter wrote, from bytes of anywhere: each read is within them, or throws. */
const MOST_COUNT_BYTES = 8
/** The character that UTF-8 decoding substitutes for invalid bytes. */
const REPLACEMENT = '\ufffd'

/** Undocumented methods behind Buffer.toString, whose argument checks took 7 % of a merge. */
type SlicedBuffer =
  & Buffer
  & Record<'utf8Slice' | 'latin1Slice', (from: number, to: number) => string>

const { utf8Slice } = Buffer.prototype as SlicedBuffer

/** A range within a buffer. `from` is inclusive and `to` is exclusive. */
export interface ByteRange {
  readonly bytes: Buffer
  readonly from: number
  readonly to: number
}

/** Returns a Buffer that shares its memory with `bytes`. */
export function bufferOf (bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
}

/** Decodes a range to a string with one character for each byte. */
export function latin1Of ({ bytes, from, to }: ByteRange): string {
  return (bytes as SlicedBuffer).latin1Slice(from, to)
}

/**
 * A scratch array for each length at which a loop beats a native call. Most keys are this short.
 */
const CODES = Array.from({ length: 25 }, (_, length) => Array.from({ length }, () => 0))

function shortAscii (bytes: Uint8Array, from: number, to: number): string | undefined {
  const codes = CODES[to - from]
  if (codes === undefined) return undefined
  let all = 0
  for (let i = 0; i < codes.length; i++) all |= codes[i] = bytes[from + i] as number
  return all < 0x80 ? String.fromCharCode.apply(null, codes) : undefined
}

/** Decodes UTF-8. Unlike a default TextDecoder, it keeps a leading U+FEFF. */
export function textOf (bytes: Uint8Array, from: number, to: number): string {
  return shortAscii(bytes, from, to) ?? utf8Slice.call(bytes, from, to)
}

export class ByteReader {
  readonly #bytes: Buffer
  readonly #chunk: { readonly bytes: Buffer, from: number, to: number }
  #view: DataView | undefined
  #at = 0

  constructor (bytes: Uint8Array) {
    this.#bytes = bufferOf(bytes)
    this.#chunk = { bytes: this.#bytes, from: 0, to: 0 }
  }

  /** A view of all the reader's bytes, for reading several bytes at once. */
  get view (): DataView {
    const bytes = this.#bytes
    return this.#view ??= new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  }

  /** How many bytes are left. */
  get left (): number {
    return this.#bytes.length - this.#at
  }

  /**
   * Rewinds the reader.
   * @param left an earlier value of `left`
   */
  backTo (left: number): void {
    this.#at = this.#bytes.length - left
  }

  /** @throws RangeError at the end of the bytes, as every read method does */
  byte (): number {
    const byte = this.#bytes[this.#at++]
    if (byte === undefined) throw new RangeError('the data ends too early')
    return byte
  }

  /**
   * Reads an unsigned varint.
   * @throws RangeError also if the number is not a safe integer, or not in its shortest encoding
   */
  count (): number {
    const first = this.#bytes[this.#at]
    if (first === undefined || first > 127) return this.#longCount()
    this.#at++
    return first
  }

  /** This is a separate method so that V8 inlines the one-byte case. */
  #longCount (): number {
    const bytes = this.#bytes
    const from = this.#at
    const end = Math.min(bytes.length, from + MOST_COUNT_BYTES)
    // Two halves of 28 bits, because integer arithmetic is several times faster.
    let low = 0
    let high = 0
    let at = from
    for (; at < end; at++) {
      const byte = bytes[at] as number
      if (at - from < 4) low |= (byte & 127) << (at - from) * 7
      else high |= (byte & 127) << (at - from - 4) * 7
      if (byte > 127) continue
      if (high >= 2 ** 25) break
      if (byte === 0) throw new RangeError('a number is not in its shortest encoding')
      this.#at = at + 1
      return high === 0 ? low : high * 2 ** 28 + low
    }
    throw new RangeError(
      at < bytes.length ? 'a number is too large to be exact' : 'the data ends too early'
    )
  }

  difference (): number {
    const first = this.byte()
    const high = first < 128 ? 0 : this.count()
    if (first > 127 && high === 0) throw new RangeError('a number is not in its shortest encoding')
    const size = high * 64 + (first >> 1 & 63)
    if (!Number.isSafeInteger(size)) throw new RangeError('a number is too large to be exact')
    return (first & 1) === 0 ? size : -size - 1
  }

  /** @throws RangeError also for invalid UTF-8, which would not encode back to the same bytes */
  text (): string {
    const from = this.#skip()
    const text = textOf(this.#bytes, from, this.#at)
    if (
      text.includes(REPLACEMENT) && !Buffer.from(text).equals(this.#bytes.subarray(from, this.#at))
    ) {
      throw new RangeError('a string is not valid UTF-8')
    }
    return text
  }

  /** Locates the next length-prefixed bytes without copying. The next call reuses the result. */
  chunk (): ByteRange {
    this.#chunk.from = this.#skip()
    this.#chunk.to = this.#at
    return this.#chunk
  }

  /** Skips `count` length-prefixed chunks, and returns the range that they occupy together. */
  pieces (count: number): ByteRange {
    const from = this.#at
    for (let i = 0; i < count; i++) this.#skip()
    return { bytes: this.#bytes, from, to: this.#at }
  }

  /** Reads length-prefixed bytes. The result is a view, not a copy. */
  bytes (): Uint8Array {
    const from = this.#skip()
    return this.#bytes.subarray(from, this.#at)
  }

  list<T> (read: () => T): T[] {
    const length = this.count()
    if (length > this.left) {
      throw new RangeError(`expected ${length} items, but only ${this.left} bytes are left`)
    }
    // Array.from took a sixth of the time that a node needs to read its shard metadata at startup.
    const items: T[] = []
    while (items.length < length) items.push(read())
    return items
  }

  /** Skips length-prefixed bytes. @returns the offset at which the bytes begin */
  #skip (): number {
    const length = this.count()
    if (length > this.left) {
      throw new RangeError(`expected ${length} bytes, but only ${this.left} are left`)
    }
    const from = this.#at
    this.#at += length
    return from
  }
}
