/**
 * Reads a SQLite store back. The deltas of all shards come first, a row at a time: they lie in the
 * order in which they were committed (live-deltas.ts). Then one shard after the other is read,
 * without an open statement, so that damage can be set aside.
 */
import type { Limits } from '../../../engine/limits.js'
import type { StoredShard } from '../../store.js'
import { splitIds, type BlockLists } from '../blocks/block-lists.js'
import { readBlockLists, readBlockRow } from '../blocks/block-table.js'
import { wholePlaces } from '../commits/commit-row.js'
import { LiveDeltas } from '../commits/live-deltas.js'
import { mendOrder } from '../row-order.js'
import { NO_SNAPSHOT, putSnapshot, type FileContents } from '../sqlite-contents.js'
import type { FoldedRow, SqliteFile } from '../sqlite-file.js'
import { ROWS_PER_STEP, SQL } from '../sqlite-statements.js'
import { inspectShard, snapshotChecksum, type DeltaRow } from '../stored-blobs.js'
import { markDamaged, quarantining, type Quarantining } from './quarantine.js'
import { readCommit } from './read-commit.js'
import { finishRebuild, forgetRebuild } from './rebuild.js'
import { setAside } from './set-aside.js'

/** Null between the steps. */
type ReadSteps<Result> = Generator<null, Result, undefined>

/**
 * As Store.shards, with the errors of the driver.
 * @param known the lists of a store that was read or written before: it may have given blocks
 * @param onContents is called before the first shard
 */
export function* readShards (
  file: SqliteFile,
  limits: Limits,
  known: BlockLists | undefined,
  onContents: (contents: FileContents) => void
): Generator<StoredShard | null, void, undefined> {
  const { db, sql } = file
  const aside = quarantining(sql, limits)
  /** Blobs of which nobody knows any more whose they were. They count with the first shard. */
  let astray = yield* mendOrder(file, aside)
  const lostByRebuild = finishRebuild(file, aside)
  astray += lostByRebuild
  // Without the row of its snapshot, folded deltas would pass for a shard's tail.
  const orphans = new Set(astray === 0 ? [] : db.prepare<[], number>(SQL.orphans).pluck().all())
  const folded = yield* readFolded(file)
  const live = new LiveDeltas(folded)
  const tails = new Map<number, DeltaRow[]>()
  for (let after = -1;;) {
    const row = readCommit(file, after, aside)
    if (row === undefined) break
    astray += row.damaged
    live.found(row)
    for (const { shard, ...delta } of live.ofRow(row)) {
      const tail = tails.get(shard)
      if (tail === undefined) tails.set(shard, [delta])
      else tail.push(delta)
    }
    after = row.id
    yield null
  }
  const contents = { db, sql, limits, live, lists: known ?? (yield* readBlockLists(sql, folded)) }
  onContents(contents)
  for (const { shard, folded: upTo, checksum, isGone } of folded) {
    if (isGone === 0 || checksum === snapshotChecksum(NO_SNAPSHOT, shard, upTo)) continue
    // It was a snapshot once. The deltas behind it are lost with it.
    markDamaged(sql, shard)
    live.folded(shard, putSnapshot(contents, shard, null))
    tails.delete(shard)
    astray++
  }
  const shards = new Set([...tails.keys(), ...sql.shardsOfCursors.all()])
  for (const { shard, isGone } of folded) if (isGone === 0) shards.add(shard)
  if (astray > 0 && shards.size === 0) shards.add(0)
  for (const shard of [...shards].sort((a, b) => a - b)) {
    const deltas = (tails.get(shard) ?? []).sort((a, b) => a.seq - b.seq)
    tails.delete(shard)
    const stored = yield* readShard(contents, shard, deltas, aside, orphans.has(shard))
    yield { ...stored, damaged: stored.damaged + astray }
    astray = 0
  }
  if (lostByRebuild === 0) return
  yield null // as before a shard is set aside
  forgetRebuild(file)
}

/** @param isOrphan whether its blocks are in the quarantine already, without their snapshot */
export function* readShard (
  contents: FileContents,
  shard: number,
  deltas: readonly DeltaRow[],
  aside: Quarantining,
  isOrphan: boolean
): ReadSteps<StoredShard> {
  const { sql, live, lists } = contents
  const blocks: Array<Uint8Array | undefined> = isOrphan ? [undefined] : []
  for (const id of lists.currentOf(shard)) {
    if (blocks.push(readBlockRow(sql, shard, id)) % ROWS_PER_STEP === 0) yield null
  }
  const inspection = inspectShard({
    shard,
    folded: live.foldedOf(shard),
    snapshot: sql.snapshot.get(shard),
    blocks,
    deltas,
    cursors: sql.cursors.all(shard)
  })
  const { stored } = inspection
  if (stored.damaged > 0) {
    yield null // a caller that reads ahead stops here: it may never hand this shard on
    setAside(contents, inspection, deltas, aside)
  }
  return { ...stored, snapshot: stored.snapshot && splitIds(stored.snapshot).snapshot }
}

function* readFolded ({ sql }: SqliteFile): ReadSteps<FoldedRow[]> {
  const folded: FoldedRow[] = []
  for (;;) {
    const page = sql.folded.all(folded.at(-1)?.shard ?? -1)
    if (page.length === 0) return folded
    folded.push(...page)
    yield null
  }
}

/** For a store that is used before its shards were read. */
export function readContents (file: SqliteFile, limits: Limits): FileContents {
  const { db, sql } = file
  const folded = readAtOnce(readFolded(file))
  const live = new LiveDeltas(folded)
  for (const { id, places } of sql.places.iterate()) live.found({ id, places: wholePlaces(places) })
  return { db, sql, limits, live, lists: readAtOnce(readBlockLists(sql, folded)) }
}

export function readAtOnce<Result> (steps: ReadSteps<Result>): Result {
  for (;;) {
    const { done, value } = steps.next()
    if (done === true) return value
  }
}
