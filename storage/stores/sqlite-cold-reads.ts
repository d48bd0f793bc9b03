/**
 * ColdReads for a SQLite store. A large file is not fully checked when it is opened, so damage is
 * found here (SPEC S20).
 *
 * - If a checksum fails, `mend` quarantines blobs of that shard.
 * - If a row is missing or a page is malformed, the file is suspect, and `mend` checks and reads
 *   all of it.
 */
import { setImmediate } from 'node:timers/promises'
import { checksum32 } from '../../engine/base/hash.js'
import { isBytes } from '../../engine/checks/arguments.js'
import { isCount } from '../../engine/checks/decoded-values.js'
import type { Limits } from '../../engine/limits.js'
import { finish, type Steps } from '../../engine/time-slices.js'
import { packBlobs, type ColdReads, type DeltaLogFilter, type RowPage, type ShardDamage,
  type StoreBatch, type StoredCursors, type StoredShard, type StoredTail } from '../store.js'
import { blobChecksum, inspectShard, plainBytes, snapshotChecksum, type BlobRow,
  type DeltaRow } from './checksums.js'
import { BlockLists, NO_SNAPSHOT, readBlockRow, splitIds, viewIds,
  type FileContents } from './sqlite-contents.js'
import { DeltaKeys, intactDescriptors, LiveDeltas, type CommitRow } from './sqlite-deltas.js'
import { bytesOfPages, isMigrated, type SqliteFile } from './sqlite-file.js'
import { quarantineDamage, quarantining, readAtOnce, readShard, unlessCorrupt,
  wasRebuilt } from './sqlite-recovery.js'
import { SQL } from './sqlite-schema.js'

/*
 * Reads the snapshots and delta logs of a file in one pass, for a start that loads no blocks. It
 * quarantines nothing: it gives up at the first sign of damage, and leaves that to readShards.
 */

type Pages<T> = Generator<RowPage, T, undefined>
/** Four numbers for each row, and the concatenated data of the small rows. */
type SnapshotColumns = [numbers: string | null, joined: Uint8Array | null]

/** Blobs per page. The node decodes one page while the next one is read. */
const PAGE_BLOBS = 2048
/**
 * A larger snapshot is read separately. Otherwise a page of snapshots with compacted tombstones
 * could reach a hundred megabytes.
 */
const JOINED_BYTES = 512

export interface ReadRows {
  readonly contents: FileContents
  /** The ids of the blocks that snapshots refer to. */
  readonly named: number[]
}

/**
 * @returns null if something is damaged
 * @throws the errors of the driver
 */
function* readRowPages (file: SqliteFile, limits: Limits): Pages<ReadRows | null> {
  const { db, sql } = file
  const contents = { db, sql, limits, live: new LiveDeltas([]), lists: new BlockLists() }
  const named: number[] = []
  const isWhole = !wasRebuilt(file) && (yield* snapshotPages(contents, named)) &&
    (yield* deltaPages(contents))
  if (!isWhole) return null
  const shards = sql.shardsOfCursors.all()
  if (shards.some((shard, i) => !isCount(shard) || shard <= (shards[i - 1] ?? -1))) return null
  yield { kind: 'cursors', shards }
  return { contents, named }
}

function* snapshotPages (contents: FileContents, named: number[]): Pages<boolean> {
  const { db, sql, live, lists, limits } = contents
  const page = new BlobPage('snapshots', limits)
  const some = db.prepare<[object], SnapshotColumns>(SQL.someSnapshots).raw()
  let left = db.prepare<[], number>(SQL.countSnapshots).pluck().get() ?? 0
  for (let after = -1; left > 0;) {
    const [text, joined] = some.get({ after, most: PAGE_BLOBS, mostBytes: JOINED_BYTES }) ?? []
    // Rows that are out of order cannot be found by their shard numbers.
    if (typeof text !== 'string') return false
    const [numbers, small] = [text.split(','), plainBytes(joined ?? NO_SNAPSHOT)]
    for (let i = 0, at = 0; i < numbers.length; i += 4, left--) {
      const [shard, folded] = [Number(numbers[i]), Number(numbers[i + 1])]
      const length = Number(numbers[i + 3])
      if (!(shard > after && isCount(folded) && isCount(length))) return false
      const bytes = length <= JOINED_BYTES
        ? small.subarray(at, at += length)
        : sql.snapshot.get(shard)?.data
      if (!isBytes(bytes) || Number(numbers[i + 2]) !== snapshotChecksum(bytes, shard, folded)) {
        return false
      }
      live.compacted(after = shard, folded)
      if (length === 0) continue
      const { ids, snapshot } = viewIds(bytes)
      lists.named(shard, ids)
      for (const id of ids) named.push(id)
      if (page.isFullWith(shard, snapshot)) yield page.take()
    }
  }
  yield page.take()
  return left === 0
}

function* deltaPages ({ db, live, limits }: FileContents): Pages<boolean> {
  const page = new BlobPage('deltas', limits)
  const counts = new Map<number, number>()
  let last = -1
  for (const row of db.prepare<[], CommitRow>(SQL.allCommits).iterate()) {
    const { id, places } = row
    if (
      id <= last || !isBytes(places) || !isBytes(row.data) || intactDescriptors(places) !== places
    ) {
      return false
    }
    last = id
    live.found(row)
    for (const { shard, seq, checksum, data } of live.ofRow(row)) {
      if (checksum !== blobChecksum(data, shard, seq)) return false
      counts.set(shard, (counts.get(shard) ?? 0) + 1)
      if (page.isFullWith(shard, data)) yield page.take()
    }
  }
  yield page.take()
  return [...counts].every(([shard, count]) =>
    live.snapshotSeqOf(shard) + count === live.lastOf(shard)
  )
}

class BlobPage {
  readonly #blobs: Array<[number, Uint8Array]> = []
  #bytes = 0

  constructor (private readonly kind: 'snapshots' | 'deltas', private readonly limits: Limits) {}

  isFullWith (shard: number, blob: Uint8Array): boolean {
    this.#bytes += blob.length
    return this.#blobs.push([shard, blob]) >= PAGE_BLOBS ||
      this.#bytes >= this.limits.maxCommitBytes
  }

  take (): RowPage {
    this.#bytes = 0
    return { kind: this.kind, blobs: packBlobs(this.#blobs.splice(0)) }
  }
}

/** Block rows that are examined per commit. Each may lie on a page of its own. */
const SEARCHED_ROWS = 64

/**
 * Finds the dead blocks that earlier processes have left. The first step finds those whose ids
 * could be assigned again, so it must run before any commit.
 */
function* searchDeadBlocks (
  { contents: { lists }, named }: ReadRows,
  file: () => SqliteFile
): Steps {
  const idsAbove = (id: number, most: number): number[] =>
    file().db.prepare<[number, number], number>(SQL.blockIdsAbove).pluck().all(id, most)
  const { lastId } = lists
  for (const id of idsAbove(lastId, -1)) lists.found(id)
  yield
  const sorted = Float64Array.from(named.splice(0)).sort()
  for (let after = 0, at = 0; after < lastId; yield) {
    const ids = idsAbove(after, SEARCHED_ROWS)
    if (ids.length === 0) return
    for (const id of ids) {
      if (id <= after || id > lastId) return
      while ((sorted[at] ?? Infinity) < id) at++
      if (sorted[at] !== id) lists.found(id)
      after = id
    }
  }
}

/** The store that these reads belong to. A repair replaces its file and contents. */
export interface OpenedFile {
  readonly file: () => SqliteFile
  readonly contents: () => FileContents
  /** Undefined until the store was read or written. */
  readonly known: () => FileContents | undefined
  readonly setContents: (contents: FileContents) => void
  /** Like Store.shards, after a check of the pages. */
  readonly readAll: () => Iterable<StoredShard | null>
  /** `reading` and `writing` both add a code and advice to errors. */
  readonly reading: <T>(run: () => T) => T
  readonly writing: (run: () => void) => void
}

export class SqliteColdReads implements ColdReads {
  isSuspect = false
  readonly #store: OpenedFile
  readonly #limits: Limits
  #pages: ReturnType<typeof readRowPages> | undefined
  #search: Steps | undefined
  #keys: DeltaKeys | undefined
  /** Shards whose delta log a repair has truncated, until their next snapshot. */
  readonly #truncated = new Set<number>()
  /** Damage not reported yet. It is kept here in case a repair fails halfway. */
  readonly #damage = new Map<number, number>()

  constructor (store: OpenedFile, limits: Limits) {
    this.#store = store
    this.#limits = limits
  }

  /**
   * @returns undefined if a page is malformed
   * @throws StoreError
   */
  read<T> (run: () => T): T | undefined {
    const read = this.#store.reading(() => unlessCorrupt(() => [run()]))
    this.isSuspect ||= read === undefined
    return read?.[0]
  }

  async bytes (): Promise<number> {
    return this.#store.reading(() => bytesOfPages(this.#store.file().db))
  }

  async rows (page: number): Promise<RowPage | null> {
    if (page === 0) {
      this.#truncated.clear() // a start continues from the rows as they are
      this.stopReading()
      this.#pages = readRowPages(this.#store.file(), this.#limits)
    }
    const found = this.read(() => {
      const step = this.#pages?.next()
      if (step?.done !== true) return step?.value ?? null
      this.#pages = undefined
      if (step.value === null) return undefined
      if (this.#store.known() !== undefined) return null
      const search = searchDeadBlocks(step.value, this.#store.file)
      search.next()
      this.#search = search
      this.#store.setContents(step.value.contents)
      return null
    })
    this.isSuspect ||= found === undefined
    return found === undefined ? { kind: 'damaged' } : found
  }

  /** SQLite cannot close a file while a table is being read. */
  stopReading (): void {
    this.#pages?.return(null)
    this.#pages = undefined
  }

  /** Runs one step of the search for dead blocks, or all remaining steps. */
  search (isWhole: boolean): void {
    const search = this.#search
    if (search === undefined) return
    const isOver = this.read(() => isWhole ? finish(search) : search.next().done) !== false
    if (isOver) this.#search = undefined
  }

  async tail (shard: number, filter?: DeltaLogFilter): Promise<StoredTail | undefined> {
    const prepare = (): boolean => this.#keysOf(this.#store.contents().live).prepare(shard)
    while (filter?.keys.length && this.read(prepare) === true) await setImmediate()
    // From a filtered delta log, the caller could not tell that its end was quarantined.
    if (filter !== undefined && this.#truncated.has(shard)) return undefined
    return this.read(() => {
      const { sql, live, lists } = this.#store.contents()
      const [ids, folded] = [lists.currentOf(shard), live.snapshotSeqOf(shard)]
      const needsSnapshot = filter?.needsSnapshot !== false
      const snapshot = needsSnapshot ? sql.snapshot.get(shard) : undefined
      const some = filter && this.#keysOf(live).deltasWith(shard, filter.keys)
      const deltas = some ?? this.#deltasOf(shard)
      const isThere = (some !== undefined || folded + deltas.length === live.lastOf(shard)) &&
        (snapshot === undefined ? ids.length === 0 || !needsSnapshot : isBytes(snapshot.data))
      this.isSuspect ||= !isThere
      if (!isThere) return undefined
      const { stored } = inspectShard({
        shard,
        folded,
        snapshot,
        blocks: [],
        deltas: [],
        cursors: []
      })
      const isIntact = stored.damaged === 0 &&
        deltas.every(({ seq, data, checksum }) => checksum === blobChecksum(data, shard, seq))
      const hasOneBlock = needsSnapshot && ids.length === 1
      return !isIntact ? undefined : {
        snapshot: stored.snapshot && splitIds(stored.snapshot).snapshot,
        onlyBlock: hasOneBlock ? readBlockRow(sql, shard, ids[0] as number) : undefined,
        deltas: packBlobs(deltas.map(({ data }) => [shard, data]))
      }
    })
  }

  #keysOf (live: LiveDeltas): DeltaKeys {
    if (this.#keys?.live !== live) {
      this.#keys = new DeltaKeys(live, id => this.#row(id), this.#limits)
    }
    return this.#keys
  }

  #row (id: number): CommitRow | undefined {
    const row = this.#store.contents().sql.readCommit.get(id - 1)
    return row?.id === id && isBytes(row.places) && isBytes(row.data) ? row : undefined
  }

  #deltasOf (shard: number): DeltaRow[] {
    const { live } = this.#store.contents()
    return [...new Set(live.rowsOf(shard))].flatMap(id => {
      const row = this.#row(id)
      return row === undefined ? [] : live.ofRow(row, shard)
    }).sort((a, b) => a.seq - b.seq)
  }

  async cursors (asked: readonly number[]): Promise<StoredCursors | undefined> {
    return this.read(() => {
      const cursors: Array<StoredCursors['cursors'][number]> = []
      const damaged: ShardDamage[] = []
      let shards = 0
      for (const shard of asked) {
        const { sql } = this.#store.file()
        const found = inspectShard({
          shard,
          snapshot: undefined,
          blocks: [],
          deltas: [],
          cursors: sql.cursors.all(shard)
        })
        for (const row of found.stored.cursors) cursors.push({ shard, ...row })
        if (found.stored.damaged > 0) {
          quarantineDamage(this.#store.contents(), found, [], quarantining(sql, this.#limits))
          damaged.push({ shard, blobs: found.stored.damaged })
        }
        shards++
        if (cursors.length >= this.#limits.maxItemsPerStep) break
      }
      return { cursors, damaged, shards }
    })
  }

  async mend (shard?: number | 'all'): Promise<readonly ShardDamage[]> {
    this.stopReading()
    if (shard === 'all') this.isSuspect = true
    else if (shard !== undefined) {
      await this.tail(shard)
      this.read(() => this.#repairShard(shard))
    }
    if (this.isSuspect) this.#store.reading(() => this.#repairAll())
    const damage = Array.from(this.#damage, ([each, blobs]) => ({ shard: each, blobs }))
    this.#damage.clear()
    return damage
  }

  #found (shard: number, blobs: number): void {
    this.#damage.set(shard, blobs)
    this.#truncated.add(shard)
  }

  /**
   * A node learns of a repair only after it has sent more deltas. These follow a gap, and the next
   * compaction deletes them. So they are copied into the quarantine, for a salvage.
   * @param write stores the batch
   */
  quarantiningLateDeltas ({ deltas, snapshots, drops }: StoreBatch, write: () => void): void {
    if (this.#truncated.size === 0) return write()
    const { sql } = this.#store.file()
    const late = deltas.filter(({ shard }) => this.#truncated.has(shard))
    if (late.length > 0) {
      quarantining(sql, this.#limits)(() => {
        for (const { shard, delta } of late) {
          sql.keepDelta.run(shard, 0, delta, blobChecksum(delta, shard, 0))
        }
      })
    }
    write()
    for (const shard of [...drops, ...snapshots.map(each => each.shard)]) {
      this.#truncated.delete(shard)
    }
  }

  #repairShard (shard: number): void {
    const contents = this.#store.contents()
    const { sql, lists } = contents
    this.isSuspect ||= lists.currentOf(shard).some(id => sql.blockBytes.get(id) === undefined)
    if (this.isSuspect) return
    const aside = quarantining(sql, this.#limits)
    const { damaged } = readAtOnce(readShard(contents, shard, this.#deltasOf(shard), aside, false))
    if (damaged > 0) this.#found(shard, damaged)
  }

  #repairAll (): void {
    const before = this.#store.known()?.live
    for (const stored of this.#store.readAll()) {
      if (stored !== null && stored.damaged > 0) this.#found(stored.shard, stored.damaged)
    }
    // Only the state in memory shows which shards had their last deltas or snapshot in a lost row.
    const { live, lists } = this.#store.contents()
    const numbers = 2 * this.#limits.maxShards // the upper bound of Topology.numbers
    for (let shard = 0; before !== undefined && shard < numbers; shard++) {
      if (live.lastOf(shard) >= before.lastOf(shard)) continue
      if (!this.#damage.has(shard)) this.#found(shard, 1)
      if (live.snapshotSeqOf(shard) === 0) {
        lists.done(lists.plan({ drops: [shard], blocks: [], snapshots: [] }), [])
      }
    }
  }

  async hotSet (): Promise<Uint8Array | undefined> {
    const { db } = this.#store.file()
    const { data, checksum } =
      this.read(() => isMigrated(db) ? db.prepare<[], BlobRow>(SQL.hotSet).get() : undefined) ?? {}
    return isBytes(data) && checksum === checksum32(data) ? plainBytes(data) : undefined
  }

  async saveHotSet (bytes: Uint8Array): Promise<void> {
    this.#store.writing(() =>
      this.#store.file().db.prepare(SQL.putHotSet).run(checksum32(bytes), bytes)
    )
  }
}
