/**
 * Reads the values of a row (value-writer.ts), one after the other. The bytes were checked where
 * they came from outside: here nothing is.
 */
import { frozenCopy } from '../base/adopting.js'
import { decodeCbor } from '../bytes/cbor.js'
import type { Value } from '../base/values.js'

/** A substring keeps its whole row in memory, so strings are copied out of longer rows. */
const SMALL_ROW = 1024

const NON_ASCII = /[\x80-\xff]/

const float = new DataView(new ArrayBuffer(8))

export class ValueReader {
  readonly #row: string
  readonly #canSlice: boolean
  #at = 0

  constructor (row: string, isAscii = false) {
    this.#row = row
    this.#canSlice = isAscii && row.length <= SMALL_ROW
  }

  get at (): number {
    return this.#at
  }

  /** Reads the next value. Arrays and objects are frozen. */
  next (): Value {
    const row = this.#row
    const start = this.#at
    const head = row.charCodeAt(start)
    const major = head >> 5
    if (major === 7) return this.#simple(head)
    if (major > 3) {
      this.skip()
      return frozenCopy(decodeCbor(Buffer.from(row.slice(start, this.#at), 'latin1')) as Value)
    }
    const count = this.#count(head & 31)
    if (major === 0) return count
    if (major === 1) return -1 - count
    const from = this.#at
    this.#at += count
    if (major === 2) return Uint8Array.from(Buffer.from(row.slice(from, this.#at), 'latin1'))
    return this.#canSlice ? row.slice(from, this.#at) : textIn(row, from, this.#at)
  }

  /** Skips the next value. */
  skip (): void {
    let items = 1
    while (items > 0) {
      const head = this.#row.charCodeAt(this.#at)
      const major = head >> 5
      items--
      if (major === 7) this.#at += 1 + widthOf(head & 31)
      else {
        const count = this.#count(head & 31)
        if (major === 4) items += count
        else if (major === 5) items += count * 2
        else if (major > 1) this.#at += count
      }
    }
  }

  #simple (head: number): Value {
    const at = this.#at + 1
    const width = widthOf(head & 31)
    this.#at = at + width
    if (width === 0) return head === 0xf6 ? null : head === 0xf5
    for (let i = 0; i < width; i++) float.setUint8(i, this.#row.charCodeAt(at + i))
    if (width === 8) return float.getFloat64(0)
    return width === 4 ? float.getFloat32(0) : decodeHalf(float.getUint16(0))
  }

  /** Reads a CBOR head and returns its argument. */
  #count (info: number): number {
    this.#at++
    if (info < 24) return info
    let count = 0
    for (let width = widthOf(info); width > 0; width--) {
      count = count * 256 + this.#row.charCodeAt(this.#at++)
    }
    return count
  }
}

/** How many bytes follow the first byte of a CBOR head with this additional information. */
function widthOf (info: number): number {
  return info < 24 ? 0 : 1 << info - 24
}

/** Decodes a half-precision float. */
function decodeHalf (bits: number): number {
  const sign = bits >= 0x8000 ? -1 : 1
  const exponent = bits >> 10 & 31
  const fraction = bits & 1023
  return sign * (exponent === 0 ? fraction * 2 ** -24 : (fraction + 1024) * 2 ** (exponent - 25))
}

function textIn (row: string, from: number, to: number): string {
  const part = row.slice(from, to)
  return row.length > SMALL_ROW || NON_ASCII.test(part) ? Buffer.from(part, 'latin1').toString() : part
}
