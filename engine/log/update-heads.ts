/**
 * The head of an update is its form and its shapes (update.ts). Among thousands of shards a delta
 * has one record as a rule, and the head is a third of it. So a message and the row of a commit
 * have each head once (SPEC E27).
 *
 *   invariants   any bytes are their head followed by their rest; the head may be empty
 */
import { ByteReader } from '../bytes/byte-reader.js'

/** Raised with every change of the form. It lies here, so that a store loads none of the engine. */
export const UPDATE_FORM = 0xe2

/** Of all heads of a container, each with a length of 2 bytes. Others stay in their updates. */
const MOST_BYTES = 0xffff
const EMPTY = new Uint8Array()

/** The different heads of some updates. */
export class UpdateHeads {
  /** Views of the updates. Number 0 is the empty head. */
  readonly all: Uint8Array[] = [EMPTY]
  readonly #numbers = new Map<string, number>()
  #bytes = 0
  #last = 0

  /** @returns the number of the update's head */
  add (update: Uint8Array): number {
    if (update[0] !== UPDATE_FORM) return 0
    if (this.#last > 0 && beginsWith(update, this.all[this.#last] as Uint8Array)) return this.#last
    const length = headLengthOf(update)
    if (length === 0) return 0
    const text = Buffer.from(update.buffer, update.byteOffset, length).toString('latin1')
    const known = this.#numbers.get(text)
    if (known !== undefined) return this.#last = known
    if (this.#bytes + length + 2 > MOST_BYTES) return 0
    this.#bytes += length + 2
    this.#numbers.set(text, this.all.length)
    return this.#last = this.all.push(update.subarray(0, length)) - 1
  }
}

/** 0 where the bytes are no update. */
export function headLengthOf (update: Uint8Array): number {
  const reader = new ByteReader(update)
  try {
    if (reader.byte() !== UPDATE_FORM) return 0
    for (let shapes = reader.count(); shapes > 0; shapes--) {
      const names = reader.count()
      reader.count()
      reader.pieces(names)
    }
  } catch {
    return 0
  }
  return update.length - reader.left
}

function beginsWith (update: Uint8Array, head: Uint8Array): boolean {
  if (update.length < head.length) return false
  for (let at = 0; at < head.length; at++) if (update[at] !== head[at]) return false
  return true
}
