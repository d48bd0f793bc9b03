/**
 * Deduplicates the heads of updates. The head of an update is its format byte and its field layouts
 * (update.ts). With thousands of shards a delta usually holds one record, and the head is a third
 * of its size. So a message or a stored commit holds each distinct head only once (SPEC E27).
 *
 * Any byte string splits into a head, which may be empty, and a remainder.
 */
import { ByteReader } from '../base/bytes.js'

/**
 * Increase this with every change of the format. It is defined here so that a store need not load
 * the engine.
 */
export const UPDATE_FORM = 0xe2

/**
 * The most bytes for all heads of one message or commit, counting 2 for the length of each. Further
 * heads stay in their updates.
 */
const MOST_BYTES = 0xffff
const EMPTY = new Uint8Array()

/** The distinct heads of a set of updates. */
export class UpdateHeads {
  /** Views into the updates. Number 0 is the empty head. */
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

/** Returns 0 if the bytes are not an update. */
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
