/**
 * Key pages: an on-disk hash table from a key to its entries in the indexed blocks.
 *
 *   page   (hash of the key, number of the entry), ...       4 bytes each, little-endian
 *
 * The hash also selects the page, so one page has all entries of a record. A page is not sorted,
 * because scanning it is faster than reading it. Hashes may collide.
 */
import { hash32 } from '../base/hash.js'

/** Differs from the routing seed, because the keys of one shard share much of that hash. */
const SEED = 0x6b657973
const PAIR_BYTES = 8

export class KeyPages {
  /** Hashes and entry numbers, alternating. Hashes are signed so that V8 does not box them. */
  readonly #pages: number[][]

  /** @param entries the most that will be added. A page gets about a quarter of a block */
  constructor (entries: number, maxBlockBytes: number) {
    const length = Math.max(1, Math.ceil(entries * PAIR_BYTES * 4 / maxBlockBytes))
    this.#pages = Array.from({ length }, () => [])
  }

  get length (): number {
    return this.#pages.length
  }

  add (key: string, entry: number): void {
    const hash = hash32(key, SEED)
    this.#pages[hash % this.#pages.length]?.push(hash | 0, entry)
  }

  encode (page: number): Uint8Array {
    const numbers = this.#pages[page] ?? []
    const view = new DataView(new ArrayBuffer(numbers.length * 4))
    numbers.forEach((number, i) => view.setInt32(i * 4, number, true))
    return new Uint8Array(view.buffer)
  }
}

/** Whether the bytes are pairs whose numbers ascend. */
export function mayBeKeyPage (bytes: Uint8Array): boolean {
  if (bytes.length % PAIR_BYTES !== 0) return false
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  for (let at = PAIR_BYTES + 4; at < bytes.length; at += PAIR_BYTES) {
    if (view.getUint32(at, true) <= view.getUint32(at - PAIR_BYTES, true)) return false
  }
  return true
}

export function pageOfKey (key: string, pages: number): number {
  return hash32(key, SEED) % pages
}

/** The numbers of the entries that may be those of the key, ascending. */
export function entriesInPage (page: Uint8Array, key: string): number[] {
  const hash = hash32(key, SEED)
  const view = new DataView(page.buffer, page.byteOffset, page.length)
  const found: number[] = []
  for (let at = 0; at + PAIR_BYTES <= page.length; at += PAIR_BYTES) {
    if (view.getUint32(at, true) === hash) found.push(view.getUint32(at + 4, true))
  }
  return found
}
