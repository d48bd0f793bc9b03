/**
 * The live entries of one record in ascending order, each linked to the next. They are kept in
 * chunks, none of which is empty. With a single array, each write to a record of 100,000 entries
 * would move half of them.
 */
import type { Entry } from './entry.js'
import { chunksOf } from '../base/pieces.js'

/** The number of entries per chunk. A chunk is split when it reaches twice this size. */
const CHUNK = 128

export class EntryList {
  #chunks: Entry[][]
  #length: number

  /** @param entries must be sorted and linked. The list takes ownership of the array */
  constructor (entries: Entry[]) {
    this.#length = entries.length
    this.#chunks = entries.length > 0 && entries.length <= CHUNK
      ? [entries]
      : chunksOf(entries, CHUNK)
  }

  /** Links the entries, and builds a list of them. @param entries must be sorted */
  static linking (entries: Entry[]): EntryList {
    entries.forEach((entry, i) => {
      entry.next = entries[i + 1] ?? null
    })
    return new EntryList(entries)
  }

  get length (): number {
    return this.#length
  }
  get first (): Entry | undefined {
    return this.#chunks[0]?.[0]
  }
  get last (): Entry | undefined {
    return this.#chunks.at(-1)?.at(-1)
  }

  /** Returns a copy, unless all entries are in one chunk. */
  all (): readonly Entry[] {
    const chunks = this.#chunks
    return chunks.length === 1 ? chunks[0] as Entry[] : ([] as Entry[]).concat(...chunks)
  }

  add (entry: Entry): void {
    const i = this.#chunkOf(entry)
    const chunk = this.#chunks[i] ??= []
    const at = countUpTo(entry, chunk.length, place => chunk[place])
    if (at === chunk.length) chunk.push(entry)
    else chunk.splice(at, 0, entry)
    this.#length++
    this.#link(i, at)
    this.#link(i, at + 1)
    if (chunk.length >= CHUNK * 2) this.#chunks.splice(i + 1, 0, chunk.splice(CHUNK))
  }

  delete (entry: Entry): void {
    // Entries that tie in the order may be spread over several chunks.
    for (let i = this.#chunkOf(entry); i >= 0; i--) {
      const chunk = this.#chunks[i] ?? []
      const at = chunk.indexOf(entry)
      if (at === -1) continue
      chunk.splice(at, 1)
      this.#length--
      this.#link(i, at)
      if (chunk.length === 0) this.#chunks.splice(i, 1)
      const areSparse = this.#chunks.length > 1 + this.#length * 8 / CHUNK
      if (areSparse) this.#chunks = chunksOf(this.all(), CHUNK)
      return
    }
    throw new Error('an entry is not where its record should have it')
  }

  /** Links the entry before position `at` of chunk `i` to the entry at that position. */
  #link (i: number, at: number): void {
    const chunks = this.#chunks
    if (i + at === 0) return
    const before = (at > 0 ? chunks[i]?.[at - 1] : chunks[i - 1]?.at(-1)) as Entry
    before.next = chunks[i]?.[at] ?? chunks[i + 1]?.[0] ?? null
  }

  #chunkOf (entry: Entry): number {
    const chunks = this.#chunks
    return chunks.length < 2 ? 0 : countUpTo(entry, chunks.length - 1, i => chunks[i + 1]?.[0])
  }
}

/** Counts, by binary search, the entries of a sorted sequence that are not later than this one. */
function countUpTo (entry: Entry, length: number, at: (i: number) => Entry | undefined): number {
  let [low, high] = [0, length]
  if (length === 0 || at(length - 1)?.isLaterThan(entry) === false) return length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (at(middle)?.isLaterThan(entry) === true) high = middle
    else low = middle + 1
  }
  return low
}
