/**
 * Writes numbers, texts and rows behind each other. The buffers are used again and again; what
 * leaves is a copy. V8 keeps every array of more than 64 bytes outside of its heap, and while it
 * marks a large heap each new one may cost 5 ms.
 */

/** The buffer that a writer begins with. */
export const MIN_SPACE_BYTES = 65_536
/** A larger buffer is not kept for the next time. */
const MAX_SPACE_BYTES = 4_194_304
/** Up to this length a loop is quicker than a call of the runtime. */
export const SHORT_TEXT = 32
/** Of UTF-8, for a character as texts have it. */
export const MOST_BYTES_PER_UNIT = 3
const MOST_COUNT_BYTES = 8

/** Node's write calls this, undocumented, after checks that take as long (byte-reader.ts). */
export type WrittenBuffer =
  & Buffer
  & Record<'latin1Write', (text: string, at: number, length: number) => number>

/** Writers that nobody uses: as many as ever wrote inside each other. */
const idle: ByteWriter[] = []

export class ByteWriter {
  #space = Buffer.allocUnsafeSlow(MIN_SPACE_BYTES)
  #end = 0

  /** A writer for one piece: call end() when it is whole. */
  static begin (): ByteWriter {
    const writer = idle.pop() ?? new ByteWriter()
    writer.#end = 0
    return writer
  }

  /** The bytes that were written. Another piece may have the writer from then on. */
  end (): Uint8Array {
    const bytes = copyOf(this.#space, this.#end)
    this.#free()
    return bytes
  }

  /** As end, with a character for each byte. */
  endAsText (): string {
    const text = this.#space.toString('latin1', 0, this.#end)
    this.#free()
    return text
  }

  #free (): void {
    this.#end = -1 // a second call fails, or two pieces would share the buffer
    if (this.#space.length <= MAX_SPACE_BYTES) idle.push(this)
  }

  byte (byte: number): void {
    this.#reserve(1)
    this.#space[this.#end++] = byte
  }

  /** A safe integer from 0 up: seven bits in each byte, the low ones first. */
  count (count: number): void {
    this.#reserve(MOST_COUNT_BYTES)
    let left = count
    while (left > 0x7fffffff) {
      this.#space[this.#end++] = left & 127 | 128
      left = Math.floor(left / 128)
    }
    while (left > 127) {
      this.#space[this.#end++] = left & 127 | 128
      left >>>= 7
    }
    this.#space[this.#end++] = left
  }

  /**
   * A safe integer: small ones of either sign are short. The sign is the lowest bit of the first
   * byte. (Of the doubled number, as that is often told, large ones would not be exact.)
   */
  difference (difference: number): void {
    const sign = difference < 0 ? 1 : 0
    const size = sign === 0 ? difference : -difference - 1
    const first = (size & 63) * 2 + sign // exact beyond 32 bits too, where `%` calls the runtime
    if (size < 64) {
      this.byte(first)
      return
    }
    this.byte(first | 128)
    this.count(Math.floor(size / 64))
  }

  /** A text in UTF-8, behind its length in bytes. */
  text (text: string): void {
    const { length } = text
    if (length <= SHORT_TEXT) {
      this.#reserve(length + 1)
      const space = this.#space
      let end = this.#end
      space[end++] = length
      let i = 0
      for (; i < length; i++) {
        const unit = text.charCodeAt(i)
        if (unit > 0x7f) break
        space[end++] = unit
      }
      if (i === length) {
        this.#end = end
        return
      }
    }
    this.count(Buffer.byteLength(text))
    this.#reserve(length * MOST_BYTES_PER_UNIT)
    this.#end += this.#space.write(text, this.#end)
  }

  /** Bytes that are held as a text of one character for each, behind their number. */
  row (row: string): void {
    this.count(row.length)
    this.#reserve(row.length)
    this.#end += (this.#space as WrittenBuffer).latin1Write(row, this.#end, row.length)
  }

  /** Bytes behind their number. */
  bytes (bytes: Uint8Array): void {
    this.count(bytes.length)
    this.bare(bytes)
  }

  /** Items behind their number. Each takes a byte at least. */
  list<T> (items: readonly T[], write: (item: T) => void): void {
    this.count(items.length)
    for (const item of items) write(item)
  }

  /** Bytes that lie last, or whose end the reader knows. */
  bare (bytes: Uint8Array): void {
    this.#reserve(bytes.length)
    this.#space.set(bytes, this.#end)
    this.#end += bytes.length
  }

  #reserve (bytes: number): void {
    if (this.#end + bytes <= this.#space.length) return
    const larger = Buffer.allocUnsafeSlow(Math.max(this.#space.length * 2, this.#end + bytes))
    this.#space.copy(larger, 0, 0, this.#end)
    this.#space = larger
  }
}

function copyOf (space: Buffer, length: number): Uint8Array {
  // Made of another array, it is not filled with zeros first.
  if (length > SHORT_TEXT) return new Uint8Array(new Uint8Array(space.buffer, 0, length))
  const bytes = new Uint8Array(length)
  for (let at = 0; at < length; at++) bytes[at] = space[at] as number
  return bytes
}
