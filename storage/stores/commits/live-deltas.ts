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
import { CommitWriter, deltaAt, encodeCommit, placesIn, weighPlaces, type CommitRow,
  type StoredDelta } from './commit-row.js'
import { blobChecksum } from '../stored-blobs.js'
import type { StoreBatch } from '../../store.js'
import { StoredTails } from './tails.js'

/** A row with something live. */
interface Use {
  bytes: number
  liveBytes: number
  live: number
  /** Damage was found in it: it stays, for the next start to set that aside and to count it. */
  isDamaged: boolean
}

export class LiveDeltas {
  readonly #tails = new StoredTails()
  readonly #uses = new Map<number, Use>()
  /** With the bytes of each. */
  readonly #dead = new Map<number, number>()
  readonly #writer = new CommitWriter()
  #lastId = 0
  #bytes = 0
  #liveBytes = 0

  /** @param folded of each shard that has a snapshot, or had one */
  constructor (folded: Iterable<{ readonly shard: number, readonly folded: number }>) {
    for (const { shard, folded: upTo } of folded) this.#tails.folded(shard, upTo)
  }

  /** The number of the last delta or snapshot of a shard; 0 where there was none. */
  lastOf (shard: number): number {
    return this.#tails.lastOf(shard)
  }

  /** The number of the snapshot of a shard, or of its drop; 0 for none. */
  foldedOf (shard: number): number {
    return this.#tails.foldedOf(shard)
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
    return this.#tails.rowsOf(shard)
  }

  /** The number of the next drop of a shard; 0 where there is nothing to drop. */
  nextDropOf (shard: number): number {
    const last = this.lastOf(shard)
    return last === 0 ? 0 : last + 1
  }

  /**
   * The row for new deltas, valid until the next call. Nothing changes before it is found in the
   * file.
   * @param dropped shards that are dropped before, by the same commit
   */
  next (deltas: StoreBatch['deltas'], dropped: readonly number[]): CommitRow {
    const writer = this.#writer
    const numbers = this.#tails.numbersFor(deltas)
    const withDrop = new Set(dropped.filter(shard => this.nextDropOf(shard) > 0))
    writer.begin(deltas.length, deltas.reduce((sum, { delta }) => sum + delta.length, 0))
    deltas.forEach(({ shard, delta }, i) => {
      const isDropped = withDrop.size > 0 && withDrop.has(shard)
      const seq = (numbers[i] as number) + (isDropped ? 1 : 0) // a drop takes a number
      writer.add(shard, seq, blobChecksum(delta, shard, seq), delta)
    })
    return { id: this.#lastId + 1, ...writer.end() }
  }

  /** A row is in the file. Rows come in ascending order of their ids. */
  found ({ id, places }: Pick<CommitRow, 'id' | 'places'>): void {
    const use: Use = { bytes: 0, liveBytes: 0, live: 0, isDamaged: false }
    weighPlaces(places, (shard, seq, length) => {
      use.bytes += length
      if (!this.#tails.add(shard, seq, id, length)) return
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

  /** A snapshot of this number has all deltas of the shard, or nobody needs them any more. */
  folded (shard: number, upTo: number): void {
    if (upTo === 0) return
    this.#forget(shard, () => true)
    this.#tails.folded(shard, upTo)
  }

  /** The deltas of the shard in such rows are not needed any more. */
  #forget (shard: number, isMeant: (id: number) => boolean): void {
    this.#tails.remove(shard, (id, length) => {
      const isGone = isMeant(id)
      if (isGone) this.#lose(id, length)
      return isGone
    })
  }

  /** A delta in the row is not needed any more. */
  #lose (id: number, length: number): void {
    const use = this.#uses.get(id) as Use
    use.live--
    use.liveBytes -= length
    this.#liveBytes -= length
    if (use.live > 0) return
    this.#uses.delete(id)
    this.#bytes -= use.bytes
    this.#dead.set(id, use.bytes)
  }

  /** Rows that are to be deleted, of about so many bytes: a large fold leaves thousands. */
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

  /** The rows whose live deltas are to be copied together, so that the rows can go. */
  wasteful (limits: Limits): number[] {
    const deadBytes = this.#bytes - this.#liveBytes
    if (deadBytes <= Math.max(limits.minDeadDeltaBytes, 2 * this.#liveBytes)) return []
    return this.mostlyDead(limits)
  }

  /**
   * The oldest rows that are at most half live, about as large as a commit together.
   * @param orPartly takes all rows that have a dead delta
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

  /** The row for the live deltas of other ones. */
  copyOf (rows: readonly CommitRow[]): CommitRow {
    return { id: this.#lastId + 1, ...encodeCommit(rows.flatMap(row => this.ofRow(row))) }
  }

  /** The copy is in the file, in place of the rows. */
  copied (ids: readonly number[], copy: CommitRow): void {
    const gone = new Set(ids)
    for (const shard of new Set(Array.from(placesIn(copy.places), place => place.shard))) {
      this.#forget(shard, id => gone.has(id))
    }
    this.deleted(ids)
    this.found(copy)
  }

  /** The live deltas in a row, each a copy. @param only as in placesIn */
  ofRow ({ places, data }: Pick<CommitRow, 'places' | 'data'>, only?: number): StoredDelta[] {
    const live: StoredDelta[] = []
    for (const place of placesIn(places, only)) {
      const { shard, seq, checksum } = place
      if (seq > this.foldedOf(shard)) {
        live.push({ shard, seq, checksum, data: deltaAt(data, place) })
      }
    }
    return live
  }
}
