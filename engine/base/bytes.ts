/**
 * The binary codec under Millpond's own formats: varints, strings, and length-prefixed bytes.
 * ByteReader reads what ByteWriter wrote. It accepts untrusted input: each read stays within the
 * bytes, or throws.
 */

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

/*
 * Writing. Buffers are pooled, and each result is a copy. V8 allocates every typed array above 64
 * bytes outside its heap, and while it marks a large heap each such allocation may cost 5 ms.
 */

/** The initial size of a writer's buffer. */
export const MIN_SPACE_BYTES = 65_536
/** A writer whose buffer has grown beyond this size is not returned to the pool. */
const MAX_SPACE_BYTES = 4_194_304
/** Up to this length, a loop is faster than a native call. */
export const SHORT_TEXT = 32
/** The most UTF-8 bytes that one UTF-16 code unit can take. */
export const MOST_BYTES_PER_UNIT = 3

/** The undocumented method behind Buffer.write, whose argument checks take as long as the write. */
export type WrittenBuffer =
  & Buffer
  & Record<'latin1Write', (text: string, at: number, length: number) => number>

/** The pool of unused writers. It grows to the deepest nesting of writers so far. */
const idleWriters: ByteWriter[] = []

export class ByteWriter {
  #buffer = Buffer.allocUnsafeSlow(MIN_SPACE_BYTES)
  #end = 0

  /** Takes a writer from the pool. Call end() when everything is written. */
  static begin (): ByteWriter {
    const writer = idleWriters.pop() ?? new ByteWriter()
    writer.#end = 0
    return writer
  }

  /** Returns a copy of the written bytes, and releases the writer. Do not use it afterwards. */
  end (): Uint8Array {
    const bytes = copyOf(this.#buffer, this.#end)
    this.#free()
    return bytes
  }

  /** Like `end`, but returns a string with one character for each byte. */
  endAsText (): string {
    const text = this.#buffer.toString('latin1', 0, this.#end)
    this.#free()
    return text
  }

  #free (): void {
    this.#end = -1 // makes a second call fail, or two users would share the buffer
    if (this.#buffer.length <= MAX_SPACE_BYTES) idleWriters.push(this)
  }

  byte (byte: number): void {
    this.#reserve(1)
    this.#buffer[this.#end++] = byte
  }

  /** Writes a non-negative safe integer as a varint: seven bits per byte, low bits first. */
  count (count: number): void {
    this.#reserve(MOST_COUNT_BYTES)
    let left = count
    while (left > 0x7fffffff) {
      this.#buffer[this.#end++] = left & 127 | 128
      left = Math.floor(left / 128)
    }
    while (left > 127) {
      this.#buffer[this.#end++] = left & 127 | 128
      left >>>= 7
    }
    this.#buffer[this.#end++] = left
  }

  /**
   * Writes a signed safe integer as a varint, with the sign in the lowest bit of the first byte.
   * The usual zigzag encoding doubles the number first, which is not exact for large ones.
   */
  difference (difference: number): void {
    const sign = difference < 0 ? 1 : 0
    const size = sign === 0 ? difference : -difference - 1
    const first = (size & 63) * 2 + sign // exact beyond 32 bits too, where `%` is a native call
    if (size < 64) {
      this.byte(first)
      return
    }
    this.byte(first | 128)
    this.count(Math.floor(size / 64))
  }

  /** Writes a string as UTF-8, prefixed with its length in bytes. */
  text (text: string): void {
    const { length } = text
    if (length <= SHORT_TEXT) {
      this.#reserve(length + 1)
      const buffer = this.#buffer
      let end = this.#end
      buffer[end++] = length
      let i = 0
      for (; i < length; i++) {
        const unit = text.charCodeAt(i)
        if (unit > 0x7f) break
        buffer[end++] = unit
      }
      if (i === length) {
        this.#end = end
        return
      }
    }
    this.count(Buffer.byteLength(text))
    this.#reserve(length * MOST_BYTES_PER_UNIT)
    this.#end += this.#buffer.write(text, this.#end)
  }

  /** Writes bytes that are held as a Latin-1 string, prefixed with their length. */
  row (row: string): void {
    this.count(row.length)
    this.#reserve(row.length)
    this.#end += (this.#buffer as WrittenBuffer).latin1Write(row, this.#end, row.length)
  }

  /** Writes bytes, prefixed with their length. */
  bytes (bytes: Uint8Array): void {
    this.count(bytes.length)
    this.bare(bytes)
  }

  /** Writes the number of items and then the items. Each item must take at least one byte. */
  list<T> (items: readonly T[], write: (item: T) => void): void {
    this.count(items.length)
    for (const item of items) write(item)
  }

  /** Writes bytes without a length. They must come last, or the reader must know their length. */
  bare (bytes: Uint8Array): void {
    this.#reserve(bytes.length)
    this.#buffer.set(bytes, this.#end)
    this.#end += bytes.length
  }

  #reserve (bytes: number): void {
    if (this.#end + bytes <= this.#buffer.length) return
    const larger = Buffer.allocUnsafeSlow(Math.max(this.#buffer.length * 2, this.#end + bytes))
    this.#buffer.copy(larger, 0, 0, this.#end)
    this.#buffer = larger
  }
}

function copyOf (buffer: Buffer, length: number): Uint8Array {
  // An array that is constructed from another one is not filled with zeros first.
  if (length > SHORT_TEXT) return new Uint8Array(new Uint8Array(buffer.buffer, 0, length))
  const bytes = new Uint8Array(length)
  for (let at = 0; at < length; at++) bytes[at] = buffer[at] as number
  return bytes
}

/*
 * Copying strings that live as long as a record. V8 represents a substring as a reference into its
 * parent. A key that was cut from a line of a file would thus keep the whole file in memory.
 */

/** V8 copies substrings that are shorter than this. */
const MIN_SLICED_LENGTH = 13

/** Large enough for a key within the default limits. */
const scratchBuffer = Buffer.alloc(2048)

/** Returns an equal string that keeps no other string alive. */
export function detachedText (text: string): string {
  if (text.length < MIN_SLICED_LENGTH) return text
  if (text.length * MOST_BYTES_PER_UNIT > scratchBuffer.length) return Buffer.from(text).toString()
  return scratchBuffer.toString(undefined, 0, scratchBuffer.write(text))
}
