/**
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
const MOST_COUNT_BYTES = 8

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
