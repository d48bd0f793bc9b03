/**
 * A hash table from key hashes to record ids, and from ids to places. It holds no keys, so the
 * caller compares them. An id stays the same for as long as its record exists.
 *
 * It uses linear hashing (Litwin, 1980): each new id splits one bucket, so there is never a pause
 * to rebuild the table. One array holds everything, in rows of four numbers. Row n has the hash,
 * the next id in the same bucket and the place of id n, and the first id in bucket n.
 */
import type { Places } from './pages.js'

const ROW = 4
const HASH = 0
const NEXT = 1
const PLACE = 2
const FIRST = 3
const GROWTH = 1.5

export class KeyIndex implements Places {
  size = 0
  /** An exclusive upper bound on the ids. It is also the number of buckets. */
  end = 1
  /** It starts at 64 bytes, the most that V8 allocates cheaply on its heap. */
  #rows = new Int32Array(4 * ROW)
  /** The greatest power of two up to `end`. */
  #level = 1
  /** Unused ids are linked through NEXT. */
  #free = 0

  get bytes (): number {
    return this.#rows.byteLength
  }

  /** 0 for an unused id. */
  placeOf (id: number): number {
    return this.#rows[id * ROW + PLACE] as number
  }

  setPlace (id: number, place: number): void {
    this.#rows[id * ROW + PLACE] = place
  }

  /** The next id with this hash, or 0. @param after 0 for the first */
  next (hash: number, after: number): number {
    const rows = this.#rows
    let id = rows[after === 0 ? this.#headOf(hash) : after * ROW + NEXT] as number
    while (id !== 0 && rows[id * ROW + HASH] !== hash) id = rows[id * ROW + NEXT] as number
    return id
  }

  /** @returns a new id, with the place 0 */
  add (hash: number): number {
    let id = this.#free
    if (id === 0) id = this.#grow()
    else this.#free = this.#rows[id * ROW + NEXT] as number
    this.#rows[id * ROW + HASH] = hash
    this.#link(id)
    this.size++
    return id
  }

  delete (id: number): void {
    const rows = this.#rows
    let link = this.#headOf(rows[id * ROW + HASH] as number)
    while (rows[link] !== id) link = (rows[link] as number) * ROW + NEXT
    rows[link] = rows[id * ROW + NEXT] as number
    rows[id * ROW + NEXT] = this.#free
    rows[id * ROW + PLACE] = 0
    this.#free = id
    this.size--
  }

  /** The index in `#rows` of the first id in the hash's bucket. */
  #headOf (hash: number): number {
    const bucket = hash & this.#level * 2 - 1
    return (bucket < this.end ? bucket : bucket - this.#level) * ROW + FIRST
  }

  #link (id: number): void {
    const rows = this.#rows
    const head = this.#headOf(rows[id * ROW + HASH] as number)
    rows[id * ROW + NEXT] = rows[head] as number
    rows[head] = id
  }

  /** Adds a row, and splits a bucket for it. @returns its id */
  #grow (): number {
    const id = this.end++
    if (id * ROW === this.#rows.length) {
      const larger = new Int32Array(Math.max(16, Math.ceil(id * GROWTH)) * ROW)
      larger.set(this.#rows)
      this.#rows = larger
    }
    const [rows, split] = [this.#rows, (id - this.#level) * ROW + FIRST]
    if (this.end === this.#level * 2) this.#level *= 2
    let moving = rows[split] as number
    rows[split] = 0
    while (moving !== 0) {
      const next = rows[moving * ROW + NEXT] as number
      this.#link(moving)
      moving = next
    }
    return id
  }
}
