/**
 * The delta logs of a SQLite store: how deltas are encoded in rows, which are still needed, and
 * where they are. All deltas of a commit are appended as one row. As separate rows, each on the
 * page of its shard, they would cost 40 times as much.
 *
 * The deltas and snapshots of a shard have sequence numbers 1, 2, 3, ..., which never restart. A
 * snapshot covers everything before it. The later deltas are the shard's delta log, and are live.
 * If the row of a snapshot is lost, its number is missing, so the delta log is not mistaken for a
 * continuation of older deltas. A row is deleted once none of its deltas is live.
 *
 *   appended --its shards are compacted one by one--> dead --some with each commit--> deleted
 *      ^                                               ^
 *      +--- the live deltas of mostly dead rows are copied into one new row
 *
 * A row is copied only once it is at most half live, so copying never writes more than it frees.
 * Evenly written shards leave as many dead bytes as live ones, in rows that soon die by themselves.
 * These are not copied.
 *
 * Invariants:
 * 1. Dead deltas take at most twice as many bytes as live ones, or limits.minDeadDeltaBytes, plus
 *    about one commit.
 * 2. A delta keeps its sequence number when it is copied.
 */
import { hashOfKey, keyHashesOfDelta } from '../../engine/cold/key-hashes.js'
import type { Limits } from '../../engine/limits.js'
import { UpdateHeads } from '../../engine/log/update-heads.js'
import type { StoreBatch } from '../store.js'
import { blobChecksum, type DeltaRow } from './checksums.js'

/*
 * The encoding of a commit row: the deltas of the commit, and a descriptor for each.
 *
 *   data     each distinct head (update-heads.ts) after its length, then each delta without
 *            its head, in reverse order
 *   places   one descriptor per delta: shard, seq (6 bytes), offset of its head (2 bytes),
 *            offset, length, checksum, and a checksum of the descriptor (4 bytes each)
 *
 * A corrupt byte damages one delta, or those that share one head, because each delta has its own
 * offset and checksums. If a descriptor is damaged, the shard of its delta is unknown.
 */

/** The size of a descriptor without its checksum, and with it. */
const CHECKED_BYTES = 24
const DESCRIPTOR_BYTES = 28
/** Offsets of the fields in a descriptor. The shard comes first. */
const SEQ = 4
const HEAD = 10
const FROM = 12
const LENGTH = 16
const CHECKSUM = 20
const WORD = 2 ** 32
/** A larger row gets its own buffer. */
const USUAL_ROW_BYTES = 128 * 1024

export interface CommitRow {
  readonly id: number
  readonly places: Uint8Array
  readonly data: Uint8Array
}

/** A delta with its shard and sequence number. */
export interface StoredDelta extends DeltaRow {
  readonly shard: number
}

export interface DeltaDescriptor extends Omit<StoredDelta, 'data'> {
  /** 0 if the delta has no head. */
  readonly headFrom: number
  /** Offset and length of the delta's body, which is the part after its head. */
  readonly from: number
  readonly length: number
}

/**
 * Encodes rows in one pass into a reused buffer, so a row is valid only until the next one begins.
 *
 * Creating a view of each body would take longer than everything else. So deltas are copied whole,
 * from the end of the data to its start, and each overwrites the head of the previous one.
 */
class CommitWriter {
  readonly #usual = Buffer.allocUnsafeSlow(USUAL_ROW_BYTES)
  #buffer = this.#usual
  #view = viewOf(this.#buffer)
  #heads = new UpdateHeads()
  /** Descriptors grow up from the start of the buffer, and bodies grow down from its end. */
  #descriptorsEnd = 0
  #bodiesFrom = 0

  /** @param bytes the total size of the deltas */
  begin (deltas: number, bytes: number): void {
    const most = bytes + deltas * (DESCRIPTOR_BYTES + 2)
    this.#buffer = most <= USUAL_ROW_BYTES ? this.#usual : Buffer.allocUnsafeSlow(most)
    this.#view = viewOf(this.#buffer)
    this.#heads = new UpdateHeads()
    this.#descriptorsEnd = 0
    this.#bodiesFrom = this.#buffer.length
  }

  add (shard: number, seq: number, checksum: number, delta: Uint8Array): void {
    const view = this.#view
    const at = this.#descriptorsEnd
    const head = this.#heads.add(delta)
    const length = delta.length - (this.#heads.all[head] as Uint8Array).length
    this.#buffer.set(delta, this.#bodiesFrom - delta.length)
    this.#bodiesFrom -= length
    this.#descriptorsEnd += DESCRIPTOR_BYTES
    view.setUint32(at, shard, true)
    view.setUint32(at + SEQ, seq >>> 0, true)
    view.setUint16(at + SEQ + 4, seq < WORD ? 0 : seq / WORD, true)
    view.setUint16(at + HEAD, head, true) // `end` fixes up this field and the next
    view.setUint32(at + FROM, this.#bodiesFrom, true)
    view.setUint32(at + LENGTH, length, true)
    view.setUint32(at + CHECKSUM, checksum, true)
  }

  end (): Pick<CommitRow, 'places' | 'data'> {
    const view = this.#view
    const { all } = this.#heads
    let bytes = 0
    const headFroms = all.map(({ length }) => length === 0 ? 0 : (bytes += 2 + length) - length)
    const start = this.#bodiesFrom - bytes
    const data = this.#buffer.subarray(start)
    all.forEach((head, i) => {
      if (i > 0) data.set(head, data.writeUInt16LE(head.length, (headFroms[i] as number) - 2))
    })
    for (let at = 0; at < this.#descriptorsEnd; at += DESCRIPTOR_BYTES) {
      view.setUint16(at + HEAD, headFroms[view.getUint16(at + HEAD, true)] as number, true)
      view.setUint32(at + FROM, view.getUint32(at + FROM, true) - start, true)
      view.setInt32(at + CHECKED_BYTES, checksumAt(view, at), true)
    }
    const places = this.#buffer.subarray(0, this.#descriptorsEnd)
    // Release a large row and its deltas.
    this.begin(0, 0)
    return { places, data }
  }
}

/** Encodes deltas that already have their sequence numbers and checksums. */
export function encodeCommit (deltas: readonly StoredDelta[]): Pick<CommitRow, 'places' | 'data'> {
  const writer = new CommitWriter()
  writer.begin(deltas.length, deltas.reduce((sum, { data }) => sum + data.length, 0))
  for (const { shard, seq, checksum, data } of deltas) writer.add(shard, seq, checksum, data)
  return writer.end()
}

/** Copies the described delta out of a row's data. The caller has to verify its checksum. */
export function deltaAt (
  data: Uint8Array,
  { headFrom, from, length }: DeltaDescriptor
): Uint8Array {
  const headLength = (data[headFrom - 2] ?? 0) | (data[headFrom - 1] ?? 0) << 8
  const head = data.subarray(headFrom, headFrom + headLength)
  const body = data.subarray(from, from + length)
  const delta = new Uint8Array(head.length + body.length)
  delta.set(head)
  delta.set(body, head.length)
  return delta
}

function viewOf ({ buffer, byteOffset, length }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, length)
}

/**
 * The checksum of a descriptor. Each step is a bijection, so damage within one word is always
 * detected. Calling the hash library would cost more than all other work on a descriptor.
 */
function checksumAt (view: DataView, at: number): number {
  let sum = 1
  for (let i = 0; i < CHECKED_BYTES; i += 4) {
    sum = Math.imul(sum ^ view.getInt32(at + i, true), 0x9e3779b1)
    sum ^= sum >>> 15
  }
  return sum
}

/**
 * @param places intact descriptors. Their checksums are not verified again
 * @param only returns only the descriptors of this shard. Default: all
 */
export function descriptorsIn (places: Uint8Array, only?: number): DeltaDescriptor[] {
  const view = viewOf(places)
  const found: DeltaDescriptor[] = []
  for (let at = 0; at + DESCRIPTOR_BYTES <= places.length; at += DESCRIPTOR_BYTES) {
    if (only !== undefined && view.getUint32(at, true) !== only) continue
    found.push({
      shard: view.getUint32(at, true),
      seq: seqAt(view, at),
      headFrom: view.getUint16(at + HEAD, true),
      from: view.getUint32(at + FROM, true),
      length: view.getUint32(at + LENGTH, true),
      checksum: view.getUint32(at + CHECKSUM, true)
    })
  }
  return found
}

function seqAt (view: DataView, at: number): number {
  return view.getUint32(at + SEQ, true) + view.getUint16(at + SEQ + 4, true) * WORD
}

/**
 * Iterates over intact descriptors, without creating an object for each.
 * @param visit `bytes` is the size of the delta's body plus its share of its head
 */
export function forEachDescriptor (
  places: Uint8Array,
  visit: (shard: number, seq: number, bytes: number) => void
): void {
  const view = viewOf(places)
  const shares = sharesOfHeads(view)
  for (let at = 0, head = 0, share = 0; at < places.length; at += DESCRIPTOR_BYTES) {
    const its = view.getUint16(at + HEAD, true)
    if (its !== head) share = shares.get(head = its) ?? 0
    visit(view.getUint32(at, true), seqAt(view, at), view.getUint32(at + LENGTH, true) + share)
  }
}

/** Maps the offset of each head to its size divided by the number of deltas that share it. */
function sharesOfHeads (view: DataView): Map<number, number> {
  const users = new Map<number, number>()
  let end = Infinity
  for (let at = 0, streak = 1; at < view.byteLength; at += DESCRIPTOR_BYTES, streak++) {
    end = Math.min(end, view.getUint32(at + FROM, true))
    const head = view.getUint16(at + HEAD, true)
    const next = at + DESCRIPTOR_BYTES
    if (next < view.byteLength && view.getUint16(next + HEAD, true) === head) continue
    if (head > 0) users.set(head, (users.get(head) ?? 0) + streak)
    streak = 0
  }
  const shares = new Map<number, number>()
  for (const [head, count] of [...users].sort(([a], [b]) => b - a)) {
    shares.set(head, Math.ceil((end - head) / count))
    end = head
  }
  return shares
}

/** The number of descriptors, including damaged ones. */
export function countDescriptors (places: Uint8Array): number {
  return Math.ceil(places.length / DESCRIPTOR_BYTES)
}

/** Returns the intact descriptors of a row. If all are intact, it returns the argument itself. */
export function intactDescriptors (places: Uint8Array): Uint8Array {
  const view = viewOf(places)
  const whole: Uint8Array[] = []
  for (let at = 0; at + DESCRIPTOR_BYTES <= places.length; at += DESCRIPTOR_BYTES) {
    const isWhole = checksumAt(view, at) === view.getInt32(at + CHECKED_BYTES, true)
    if (isWhole) whole.push(places.subarray(at, at + DESCRIPTOR_BYTES))
  }
  return whole.length === countDescriptors(places) ? places : Buffer.concat(whole)
}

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
  compacted (shard: number, upTo: number): void {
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
    for (const { shard, folded: upTo } of folded) this.#deltaLogs.compacted(shard, upTo)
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
  compacted (shard: number, upTo: number): void {
    if (upTo === 0) return
    this.#forget(shard, () => true)
    this.#deltaLogs.compacted(shard, upTo)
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
    for (
      const shard of new Set(Array.from(descriptorsIn(copy.places), descriptor => descriptor.shard))
    ) {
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

/*
 * An index from keys to the commit rows that have deltas with them, so that a get from a cold shard
 * need not read its whole delta log. It is built in memory on first use, from the rows themselves,
 * and takes about four bytes per entry. Each row is read once, for all its shards.
 */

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
