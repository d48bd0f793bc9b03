/**
 * An index from keys to the commit rows that have deltas with them, so that a get from a cold shard
 * need not read its whole delta log. It is built in memory on first use, from the rows themselves,
 * and takes about four bytes per entry. Each row is read once, for all its shards.
 */
import { hashOfKey, keyHashesOfDelta } from '../../../engine/cold/key-hashes.js'
import type { Limits } from '../../../engine/limits.js'
import { blobChecksum } from '../stored-blobs.js'
import { intactDescriptors, type CommitRow, type StoredDelta } from './commit-row.js'
import type { LiveDeltas } from './live-deltas.js'

const GROWTH = 1.5
/** Must exceed 1, or indexing would never catch up with the commits between its steps. */
const COMMITS_PER_STEP = 4

/** The keys in the deltas of one shard since its snapshot. */
class ShardKeys {
  /** Rows with a delta that could not be decoded. It may have any key. */
  readonly unknown: number[] = []
  /** The file's last row at the time when all rows of the shard were indexed. */
  completeAt = -1
  #hashes = new Int32Array(0)
  #length = 0
  /** For each delta, its row, and where its hashes end. */
  readonly #rows: number[] = []
  readonly #ends: number[] = []

  constructor (readonly folded: number) {}

  add (row: number, hashes: readonly number[]): void {
    const length = this.#length + hashes.length
    if (length > this.#hashes.length) {
      const larger = new Int32Array(Math.ceil(length * GROWTH))
      larger.set(this.#hashes)
      this.#hashes = larger
    }
    this.#hashes.set(hashes, this.#length)
    this.#rows.push(row)
    this.#ends.push(this.#length = length)
  }

  *rowsWith (key: string): Generator<number, void> {
    const [hash, hashes] = [hashOfKey(key), this.#hashes.subarray(0, this.#length)]
    for (let at = hashes.indexOf(hash), delta = 0; at !== -1;) {
      while ((this.#ends[delta] as number) <= at) delta++
      yield this.#rows[delta] as number
      at = hashes.indexOf(hash, this.#ends[delta])
    }
  }
}

export class DeltaKeys {
  readonly #byShard = new Map<number, ShardKeys>()
  #indexed = new Set<number>()

  constructor (
    readonly live: LiveDeltas,
    private readonly readRow: (id: number) => CommitRow | undefined,
    private readonly limits: Limits
  ) {}

  /**
   * Indexes some of the shard's remaining rows. It works in steps because commits wait meanwhile,
   * and the first read may need nearly all rows of the file.
   * @returns whether more may be left
   */
  prepare (shard: number): boolean {
    if (this.#of(shard).completeAt === this.live.lastRow) return false
    let bytesLeft = this.limits.maxCommitBytes * COMMITS_PER_STEP
    for (const id of this.live.rowsOf(shard)) {
      if (this.#indexed.has(id)) continue
      const bytes = this.#index(id)
      if (bytes === undefined) return false
      if ((bytesLeft -= bytes) <= 0) return true
    }
    return false
  }

  /**
   * The shard's deltas that may have one of the keys, in their order. Checksums are not checked.
   * @returns undefined if a delta or a row is missing, or a row is damaged
   */
  deltasWith (shard: number, keys: readonly string[]): StoredDelta[] | undefined {
    if (keys.length === 0) return []
    const { live } = this
    const known = this.#of(shard)
    if (known.completeAt !== live.lastRow) {
      const rows = live.rowsOf(shard)
      if (known.folded + rows.length !== live.lastOf(shard)) return undefined
      if (!rows.every(id => this.#indexed.has(id) || this.#index(id) !== undefined)) {
        return undefined
      }
      known.completeAt = live.lastRow
    }
    const deltas: StoredDelta[] = []
    for (
      const id of new Set([...known.unknown, ...keys.flatMap(key => [...known.rowsWith(key)])])
    ) {
      if (!live.has(id)) continue // its deltas were copied into a later row
      const row = this.#intactRow(id)
      if (row === undefined) return undefined
      for (const delta of live.ofRow(row, shard)) deltas.push(delta)
    }
    return deltas.sort((a, b) => a.seq - b.seq)
  }

  #intactRow (id: number): CommitRow | undefined {
    const row = this.readRow(id)
    return row !== undefined && intactDescriptors(row.places) === row.places ? row : undefined
  }

  #of (shard: number): ShardKeys {
    const folded = this.live.snapshotSeqOf(shard)
    if (this.#byShard.get(shard)?.folded !== folded) this.#byShard.set(shard, new ShardKeys(folded))
    return this.#byShard.get(shard) as ShardKeys
  }

  /** @returns the bytes of the row; undefined if it is missing or damaged */
  #index (id: number): number | undefined {
    const row = this.#intactRow(id)
    if (row === undefined) return undefined
    for (const { shard, seq, checksum, data } of this.live.ofRow(row)) {
      const isIntact = checksum === blobChecksum(data, shard, seq)
      const hashes = isIntact ? keyHashesOfDelta(data, this.limits) : undefined
      if (hashes === undefined) this.#of(shard).unknown.push(id)
      else this.#of(shard).add(id, hashes)
    }
    if (this.#indexed.add(id).size > 2 * this.live.rows) {
      this.#indexed = new Set(this.#indexed.values().filter(each => this.live.has(each)))
      for (const [shard, { folded }] of this.#byShard) {
        if (folded !== this.live.snapshotSeqOf(shard)) this.#byShard.delete(shard)
      }
    }
    return row.data.length
  }
}
