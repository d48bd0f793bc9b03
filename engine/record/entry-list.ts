/**
 * The live entries of one record in ascending order, each linked to the next. They lie in pieces:
 * in one array, each write to a record of 100,000 entries would move half of them.
 *
 *   invariants   no piece is empty
 */
import type { Entry } from './entry.js'
import { piecesOf } from '../base/pieces.js'

/** Entries of a piece. One of twice as many is split. */
const PIECE = 128

export class EntryList {
  #pieces: Entry[][]
  #length: number

  /** @param entries in order and linked. The array is taken over */
  constructor (entries: Entry[]) {
    this.#length = entries.length
    this.#pieces = entries.length > 0 && entries.length <= PIECE
      ? [entries]
      : piecesOf(entries, PIECE)
  }

  /** @param entries in order */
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
    return this.#pieces[0]?.[0]
  }
  get last (): Entry | undefined {
    return this.#pieces.at(-1)?.at(-1)
  }

  /** A copy, unless they are few. */
  all (): readonly Entry[] {
    const pieces = this.#pieces
    return pieces.length === 1 ? pieces[0] as Entry[] : ([] as Entry[]).concat(...pieces)
  }

  add (entry: Entry): void {
    const i = this.#pieceOf(entry)
    const piece = this.#pieces[i] ??= []
    const at = countUpTo(entry, piece.length, place => piece[place])
    if (at === piece.length) piece.push(entry)
    else piece.splice(at, 0, entry)
    this.#length++
    this.#link(i, at)
    this.#link(i, at + 1)
    if (piece.length >= PIECE * 2) this.#pieces.splice(i + 1, 0, piece.splice(PIECE))
  }

  delete (entry: Entry): void {
    // Entries of which none is the later one may lie in several pieces.
    for (let i = this.#pieceOf(entry); i >= 0; i--) {
      const piece = this.#pieces[i] ?? []
      const at = piece.indexOf(entry)
      if (at === -1) continue
      piece.splice(at, 1)
      this.#length--
      this.#link(i, at)
      if (piece.length === 0) this.#pieces.splice(i, 1)
      const areSparse = this.#pieces.length > 1 + this.#length * 8 / PIECE
      if (areSparse) this.#pieces = piecesOf(this.all(), PIECE)
      return
    }
    throw new Error('an entry is not where its record should have it')
  }

  /** Links the entry before a place to the one there. */
  #link (i: number, at: number): void {
    const pieces = this.#pieces
    if (i + at === 0) return
    const before = (at > 0 ? pieces[i]?.[at - 1] : pieces[i - 1]?.at(-1)) as Entry
    before.next = pieces[i]?.[at] ?? pieces[i + 1]?.[0] ?? null
  }

  #pieceOf (entry: Entry): number {
    const pieces = this.#pieces
    return pieces.length < 2 ? 0 : countUpTo(entry, pieces.length - 1, i => pieces[i + 1]?.[0])
  }
}

/** How many of some ascending entries are not later than this one. */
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
