/**
 * An index of the entries that may hold an increment with a given identity. It is a hash table in a
 * typed array, because a hot counter has millions of identities. It stores only a 32-bit hash of
 * each, so the caller must check the entries that it finds.
 */
import type { Entry } from './entry.js'

const MIN_SLOTS = 8

export class IdentityIndex {
  /** Pairs of a hash and a one-based index into `#entries`. Collisions use linear probing. */
  #slots = new Int32Array(MIN_SLOTS * 2)
  #entries: Entry[] = []
  #size = 0

  /** The number of identities, including those of dead entries. */
  get size (): number {
    return this.#size
  }

  get bytes (): number {
    return this.#slots.byteLength
  }

  add (hash: number, entry: Entry): void {
    if (this.#size * 8 >= this.#slots.length * 3) this.prune()
    if (this.#entries.at(-1) !== entry) this.#entries.push(entry)
    this.#insert(hash, this.#entries.length)
  }

  find (found: Entry[], hash: number): void {
    const slots = this.#slots
    for (let at = this.#startOf(hash); slots[at + 1] !== 0; at = at + 2 & slots.length - 1) {
      if (slots[at] !== hash) continue
      const entry = this.#entries[slots[at + 1] as number - 1] as Entry
      if (entry.live && found.at(-1) !== entry) found.push(entry)
    }
  }

  /** Forgets dead entries, and leaves at least half of the table free. */
  prune (): void {
    const [slots, entries] = [this.#slots, this.#entries]
    this.#entries = []
    const places = Int32Array.from(entries, entry => entry.live ? this.#entries.push(entry) : 0)
    let live = 0
    for (let at = 1; at < slots.length; at += 2) {
      if (slots[at] !== 0 && (slots[at] = places[slots[at] as number - 1] as number) !== 0) live++
    }
    this.#slots = new Int32Array(2 ** Math.ceil(Math.log2(Math.max(MIN_SLOTS, live * 2))) * 2)
    this.#size = 0
    for (let at = 0; at < slots.length; at += 2) {
      if (slots[at + 1] !== 0) this.#insert(slots[at] as number, slots[at + 1] as number)
    }
  }

  #insert (hash: number, place: number): void {
    const slots = this.#slots
    let at = this.#startOf(hash)
    while (slots[at + 1] !== 0) at = at + 2 & slots.length - 1
    slots[at] = hash
    slots[at + 1] = place
    this.#size++
  }

  /** Uses the high bits of the hash, so that rebuilding the table writes it sequentially. */
  #startOf (hash: number): number {
    return (hash >>> Math.clz32(this.#slots.length) + 2) * 2
  }
}
