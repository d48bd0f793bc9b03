/**
 * The delta log of each shard: its last sequence number, and the rows that have its live deltas.
 * Each log is a linked list with one chunk per delta:
 *
 *   by shard   last chunk --> previous chunk --> ... --> none
 *   a chunk    row, length, previous chunk
 *
 * A commit adds a chunk to each of hundreds of shards. With objects and arrays per shard, cache
 * misses would cost as much as SQLite does. So all chunks lie side by side, 16 bytes each. They lie
 * in slabs, because growing a single array copies all of it: 73 ms for two million chunks.
 *
 * Invariant: a chunk is either in the log of one shard or on the free list. The slabs have space
 * for the most chunks that were ever live at once, and never shrink.
 */
/** No chunk. Chunks are numbered from 1, so a zeroed slab means that its shards have none. */
const NONE = 0
/** Offsets of the per-shard numbers. */
const SNAPSHOT_SEQ = 0
const LAST_SEQ = 1
const LAST_CHUNK = 2
const PER_SHARD = 3
const SLAB_BITS = 12
const IN_SLAB = 2 ** SLAB_BITS - 1

const offsetOf = (shard: number): number => (shard & IN_SLAB) * PER_SHARD

class ChunkSlab {
  readonly rows = new Float64Array(IN_SLAB + 1)
  readonly lengths = new Uint32Array(IN_SLAB + 1)
  readonly befores = new Int32Array(IN_SLAB + 1)
}

export class StoredDeltaLogs {
  /** The numbers of each shard, side by side, in slabs. */
  readonly #byShard: Float64Array[] = []
  readonly #slabs: ChunkSlab[] = []
  #made = 0
  #lastFree = NONE

  /** The sequence number of a shard's last delta or snapshot; 0 if there was none. */
  lastOf (shard: number): number {
    return this.#get(shard, LAST_SEQ)
  }

  /** The sequence number of a shard's snapshot or drop; 0 if there was none. */
  snapshotSeqOf (shard: number): number {
    return this.#get(shard, SNAPSHOT_SEQ)
  }

  /** The sequence numbers that these deltas would get, in order. No state changes. */
  numbersFor (deltas: ReadonlyArray<{ readonly shard: number }>): number[] {
    // Counting up and down again is cheaper than a map for each commit.
    const numbers = deltas.map(({ shard }) => this.#count(shard, 1))
    for (const { shard } of deltas) this.#count(shard, -1)
    return numbers
  }

  #count (shard: number, by: number): number {
    const numbers = this.#numbersOf(shard)
    const at = offsetOf(shard) + LAST_SEQ
    return numbers[at] = (numbers[at] as number) + by
  }

  /** Notes that a row has this delta. @returns whether the delta is live */
  add (shard: number, seq: number, row: number, length: number): boolean {
    const numbers = this.#numbersOf(shard)
    const place = offsetOf(shard)
    if (seq > (numbers[place + LAST_SEQ] as number)) numbers[place + LAST_SEQ] = seq
    else if (seq <= (numbers[place + SNAPSHOT_SEQ] as number)) return false
    const chunk = this.#lastFree === NONE ? ++this.#made : this.#lastFree
    const { rows, lengths, befores } = this.#slabOf(chunk)
    const at = chunk & IN_SLAB
    if (chunk === this.#lastFree) this.#lastFree = befores[at] as number
    rows[at] = row
    lengths[at] = length
    befores[at] = numbers[place + LAST_CHUNK] as number
    numbers[place + LAST_CHUNK] = chunk
    return true
  }

  /**
   * Notes a snapshot or a drop with this sequence number. The caller must also remove the chunks.
   */
  folded (shard: number, upTo: number): void {
    this.#set(shard, SNAPSHOT_SEQ, upTo)
    this.#set(shard, LAST_SEQ, upTo)
  }

  /** The row of each chunk of the shard. */
  rowsOf (shard: number): number[] {
    const rows: number[] = []
    this.remove(shard, row => rows.push(row) === 0)
    return rows
  }

  /** @param isGone called once for each chunk of the shard */
  remove (shard: number, isGone: (row: number, length: number) => boolean): void {
    let after = NONE
    for (let chunk = this.#get(shard, LAST_CHUNK); chunk !== NONE;) {
      const { rows, lengths, befores } = this.#slabOf(chunk)
      const at = chunk & IN_SLAB
      const before = befores[at] as number
      if (isGone(rows[at] as number, lengths[at] as number)) {
        if (after === NONE) this.#set(shard, LAST_CHUNK, before)
        else this.#slabOf(after).befores[after & IN_SLAB] = before
        befores[at] = this.#lastFree
        this.#lastFree = chunk
      } else after = chunk
      chunk = before
    }
  }

  #get (shard: number, which: number): number {
    return this.#byShard[shard >>> SLAB_BITS]?.[offsetOf(shard) + which] ?? 0
  }

  #set (shard: number, which: number, value: number): void {
    this.#numbersOf(shard)[offsetOf(shard) + which] = value
  }

  /** The slab that has the shard's numbers, from offsetOf(shard) on. */
  #numbersOf (shard: number): Float64Array {
    return this.#byShard[shard >>> SLAB_BITS] ??= new Float64Array((IN_SLAB + 1) * PER_SHARD)
  }

  #slabOf (chunk: number): ChunkSlab {
    return this.#slabs[chunk >> SLAB_BITS] ??= new ChunkSlab()
  }
}
