/**
 * Which deltas in a SQLite store are still needed, and in which rows they are. All deltas of a
 * commit are one row, appended behind the others: as rows of their own, each on the page of its
 * shard, they would cost 40 times as much.
 *
 * The deltas and snapshots of a shard are numbered 1, 2, 3, ... for ever. A snapshot has all that
 * comes before it; what comes later is the shard's tail, and live. Where the row of a snapshot is
 * lost, its number is missing: so the tail does not pass for a continuation of older deltas. A row
 * goes once no delta in it is live.
 *
 *   appended --its shards are folded, one by one--> dead --some with each commit--> deleted
 *      ^                                             ^
 *      +--- what is live in rows that are mostly dead is copied into one new row
 *
 * A row is copied only once it is less than half live. So copies are never more than what they
 * make free. Shards that are written evenly leave as many dead bytes as live ones, in rows that
 * soon die by themselves: these are not copied.
 *
 *   invariants   1. dead deltas take at most twice as many bytes as live ones, or
 *                   limits.minDeadDeltaBytes, and about one commit more
 *                2. a delta keeps its number when it is copied
 */
import type { Limits } from '../../../engine/limits.js'
import { CommitWriter, deltaAt, encodeCommit, descriptorsIn, forEachDescriptor, type CommitRow,
  type StoredDelta } from './commit-row.js'
import { blobChecksum } from '../stored-blobs.js'
import type { StoreBatch } from '../../store.js'
import { StoredDeltaLogs } from './tails.js'

/** The usage of a row that has a live delta. */
interface RowUsage {
  bytes: number
  liveBytes: number
  live: number
  /** A damaged row is kept, so that the next start quarantines and counts the damage. */
  isDamaged: boolean
}

export class LiveDeltas {
  readonly #deltaLogs = new StoredDeltaLogs()
  readonly #uses = new Map<number, RowUsage>()
  /** The dead rows, each with its size. */
  readonly #dead = new Map<number, number>()
  readonly #writer = new CommitWriter()
  #lastId = 0
  #bytes = 0
  #liveBytes = 0

  /** @param folded the snapshot's sequence number, for each shard that has or had a snapshot */
  constructor (folded: Iterable<{ readonly shard: number, readonly folded: number }>) {
    for (const { shard, folded: upTo } of folded) this.#deltaLogs.folded(shard, upTo)
  }

  /** The sequence number of a shard's last delta or snapshot; 0 if there was none. */
  lastOf (shard: number): number {
    return this.#deltaLogs.lastOf(shard)
  }

  /** The sequence number of a shard's snapshot or drop; 0 if there was none. */
  snapshotSeqOf (shard: number): number {
    return this.#deltaLogs.snapshotSeqOf(shard)
  }

  /** The id of the last row that was written. */
  get lastRow (): number {
    return this.#lastId
  }

  /** How many rows have a live delta. */
  get rows (): number {
    return this.#uses.size
  }

  /** Whether the row has a live delta. */
  has (id: number): boolean {
    return this.#uses.has(id)
  }

  /** The row of each live delta of a shard. */
  rowsOf (shard: number): number[] {
    return this.#deltaLogs.rowsOf(shard)
  }

  /** The sequence number for the next drop of a shard; 0 if there is nothing to drop. */
  nextDropOf (shard: number): number {
    const last = this.lastOf(shard)
    return last === 0 ? 0 : last + 1
  }

  /**
   * Encodes the row for new deltas, which is valid until the next call. No state changes until the
   * row is passed to `found`.
   * @param dropped shards that the same commit drops first
   */
  next (deltas: StoreBatch['deltas'], dropped: readonly number[]): CommitRow {
    const writer = this.#writer
    const numbers = this.#deltaLogs.numbersFor(deltas)
    const withDrop = new Set(dropped.filter(shard => this.nextDropOf(shard) > 0))
    writer.begin(deltas.length, deltas.reduce((sum, { delta }) => sum + delta.length, 0))
    deltas.forEach(({ shard, delta }, i) => {
      const isDropped = withDrop.size > 0 && withDrop.has(shard)
      const seq = (numbers[i] as number) + (isDropped ? 1 : 0) // a drop uses up a number
      writer.add(shard, seq, blobChecksum(delta, shard, seq), delta)
    })
    return { id: this.#lastId + 1, ...writer.end() }
  }

  /** Notes a row that is in the file. Rows must come in ascending order of their ids. */
  found ({ id, places }: Pick<CommitRow, 'id' | 'places'>): void {
    const use: RowUsage = { bytes: 0, liveBytes: 0, live: 0, isDamaged: false }
    forEachDescriptor(places, (shard, seq, length) => {
      use.bytes += length
      if (!this.#deltaLogs.add(shard, seq, id, length)) return
      use.live++
      use.liveBytes += length
    })
    this.#lastId = Math.max(this.#lastId, id)
    if (use.live === 0) {
      this.#dead.set(id, use.bytes)
      return
    }
    this.#uses.set(id, use)
    this.#bytes += use.bytes
    this.#liveBytes += use.liveBytes
  }

  /**
   * Notes a snapshot or a drop with this sequence number, which makes all deltas of the shard dead.
   */
  folded (shard: number, upTo: number): void {
    if (upTo === 0) return
    this.#forget(shard, () => true)
    this.#deltaLogs.folded(shard, upTo)
  }

  /** Marks the shard's deltas in the matching rows as dead. */
  #forget (shard: number, isMeant: (id: number) => boolean): void {
    this.#deltaLogs.remove(shard, (id, length) => {
      const isGone = isMeant(id)
      if (isGone) this.#lose(id, length)
      return isGone
    })
  }

  /** Marks one delta of the row as dead. */
  #lose (id: number, length: number): void {
    const use = this.#uses.get(id) as RowUsage
    use.live--
    use.liveBytes -= length
    this.#liveBytes -= length
    if (use.live > 0) return
    this.#uses.delete(id)
    this.#bytes -= use.bytes
    this.#dead.set(id, use.bytes)
  }

  /** Returns dead rows of about `bytes` in total. A large compaction leaves thousands. */
  dead (bytes: number): number[] {
    const ids: number[] = []
    let left = bytes
    for (const [id, length] of this.#dead) {
      if (left <= 0) break
      ids.push(id)
      left -= length
    }
    return ids
  }

  deleted (ids: readonly number[]): void {
    for (const id of ids) this.#dead.delete(id)
  }

  /** The rows whose live deltas should be copied into one row, so that they can be deleted. */
  wasteful (limits: Limits): number[] {
    const deadBytes = this.#bytes - this.#liveBytes
    if (deadBytes <= Math.max(limits.minDeadDeltaBytes, 2 * this.#liveBytes)) return []
    return this.mostlyDead(limits)
  }

  /**
   * The oldest rows that are at most half live, up to about the size of one commit.
   * @param orPartly selects every row that has a dead delta
   */
  mostlyDead ({ maxCommitBytes, maxCommitBlobs }: Limits, orPartly = false): number[] {
    const ids: number[] = []
    let bytes = 0
    for (const [id, use] of this.#uses) {
      const isLive = orPartly ? use.liveBytes === use.bytes : use.liveBytes * 2 > use.bytes
      if (use.isDamaged || isLive) continue
      ids.push(id)
      bytes += use.bytes
      if (bytes >= maxCommitBytes || ids.length >= maxCommitBlobs) break
    }
    return ids
  }

  damaged (id: number): void {
    const use = this.#uses.get(id)
    if (use !== undefined) use.isDamaged = true
  }

  /** Encodes a new row with the live deltas of these rows. */
  copyOf (rows: readonly CommitRow[]): CommitRow {
    return { id: this.#lastId + 1, ...encodeCommit(rows.flatMap(row => this.ofRow(row))) }
  }

  /** Notes that the copy has replaced these rows in the file. */
  copied (ids: readonly number[], copy: CommitRow): void {
    const gone = new Set(ids)
    for (const shard of new Set(Array.from(descriptorsIn(copy.places), descriptor => descriptor.shard))) {
      this.#forget(shard, id => gone.has(id))
    }
    this.deleted(ids)
    this.found(copy)
  }

  /** Returns copies of the live deltas in a row. @param only restricts them to this shard */
  ofRow ({ places, data }: Pick<CommitRow, 'places' | 'data'>, only?: number): StoredDelta[] {
    const live: StoredDelta[] = []
    for (const descriptor of descriptorsIn(places, only)) {
      const { shard, seq, checksum } = descriptor
      if (seq > this.snapshotSeqOf(shard)) {
        live.push({ shard, seq, checksum, data: deltaAt(data, descriptor) })
      }
    }
    return live
  }
}
