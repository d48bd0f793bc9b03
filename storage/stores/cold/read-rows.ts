/**
 * Reads the snapshots and delta logs of a file in one pass, for a start that loads no blocks. It
 * quarantines nothing: it gives up at the first sign of damage, and leaves that to readShards.
 */
import { BlockLists, viewIds } from '../blocks/block-lists.js'
import { intactDescriptors, type CommitRow } from '../commits/commit-row.js'
import { NO_SNAPSHOT, type FileContents } from '../sqlite-contents.js'
import type { Limits } from '../../../engine/limits.js'
import { LiveDeltas } from '../commits/live-deltas.js'
import { packBlobs, type RowPage } from '../../cold-reads.js'
import { SQL } from '../sqlite-statements.js'
import type { SqliteFile } from '../sqlite-file.js'
import type { Steps } from '../../../engine/steps.js'
import { blobChecksum, plainBytes, snapshotChecksum } from '../stored-blobs.js'
import { isBytes } from '../../../engine/checks/plain.js'
import { isCount } from '../../../engine/checks/decoded-values.js'
import { wasRebuilt } from '../reading/rebuild.js'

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
export function* readRowPages (file: SqliteFile, limits: Limits): Pages<ReadRows | null> {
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
      live.folded(after = shard, folded)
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
    if (id <= last || !isBytes(places) || !isBytes(row.data) || intactDescriptors(places) !== places) {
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
  return [...counts].every(([shard, count]) => live.snapshotSeqOf(shard) + count === live.lastOf(shard))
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
export function* searchDeadBlocks (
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
