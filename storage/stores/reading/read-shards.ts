/**
 * Reads a SQLite store back. The deltas of all shards come first, a row at a time: they lie in the
 * order in which they were committed (live-deltas.ts). Then one shard after the other is read,
 * without an open statement, so that damage can be set aside.
 */
import type { Limits } from '../../../engine/limits.js'
import type { StoredShard } from '../../store.js'
import { splitIds, type BlockLists } from '../blocks/block-lists.js'
import { readBlockLists, readBlockRow } from '../blocks/block-table.js'
import { intactDescriptors } from '../commits/commit-row.js'
import { LiveDeltas } from '../commits/live-deltas.js'
import { repairOrder } from '../row-order.js'
import { NO_SNAPSHOT, putSnapshot, type FileContents } from '../sqlite-contents.js'
import type { SnapshotSeqRow, SqliteFile } from '../sqlite-file.js'
import { ROWS_PER_STEP, SQL } from '../sqlite-statements.js'
import { inspectShard, snapshotChecksum, type DeltaRow } from '../stored-blobs.js'
import { markDamaged, quarantining, type Quarantining } from './quarantine.js'
import { readCommit } from './read-commit.js'
import { finishRebuild, forgetRebuild } from './rebuild.js'
import { quarantineDamage } from './set-aside.js'

/** Yields null between steps. */
type ReadSteps<Result> = Generator<null, Result, undefined>

/**
 * Implements Store.shards, and throws the driver's errors. It reads the deltas of all shards first,
 * row by row, because they lie in commit order. It then reads one shard after the other without an
 * open statement, so that damage can be quarantined.
 * @param known the block lists of a store that was already read or written, which may have pending
 *   blocks
 * @param onContents called before the first shard is yielded
 */
export function* readShards (
  file: SqliteFile,
  limits: Limits,
  known: BlockLists | undefined,
  onContents: (contents: FileContents) => void
): Generator<StoredShard | null, void, undefined> {
  const { db, sql } = file
  const inQuarantine = quarantining(sql, limits)
  /** Damaged blobs whose shard is unknown. They are counted with the first shard. */
  let unattributed = yield* repairOrder(file, inQuarantine)
  const lostByRebuild = finishRebuild(file, inQuarantine)
  unattributed += lostByRebuild
  // If a snapshot's row is lost, compacted deltas would be mistaken for the shard's delta log.
  const orphans = new Set(unattributed === 0 ? [] : db.prepare<[], number>(SQL.orphans).pluck().all())
  const folded = yield* readSnapshotSeqs(file)
  const live = new LiveDeltas(folded)
  const deltaLogs = new Map<number, DeltaRow[]>()
  for (let after = -1;;) {
    const row = readCommit(file, after, inQuarantine)
    if (row === undefined) break
    unattributed += row.damaged
    live.found(row)
    for (const { shard, ...delta } of live.ofRow(row)) {
      const deltaLog = deltaLogs.get(shard)
      if (deltaLog === undefined) deltaLogs.set(shard, [delta])
      else deltaLog.push(delta)
    }
    after = row.id
    yield null
  }
  const contents = { db, sql, limits, live, lists: known ?? (yield* readBlockLists(sql, folded)) }
  onContents(contents)
  for (const { shard, folded: upTo, checksum, isGone } of folded) {
    if (isGone === 0 || checksum === snapshotChecksum(NO_SNAPSHOT, shard, upTo)) continue
    // This row once had a snapshot. The deltas after it are lost with it.
    markDamaged(sql, shard)
    live.folded(shard, putSnapshot(contents, shard, null))
    deltaLogs.delete(shard)
    unattributed++
  }
  const shards = new Set([...deltaLogs.keys(), ...sql.shardsOfCursors.all()])
  for (const { shard, isGone } of folded) if (isGone === 0) shards.add(shard)
  if (unattributed > 0 && shards.size === 0) shards.add(0)
  for (const shard of [...shards].sort((a, b) => a - b)) {
    const deltas = (deltaLogs.get(shard) ?? []).sort((a, b) => a.seq - b.seq)
    deltaLogs.delete(shard)
    const stored = yield* readShard(contents, shard, deltas, inQuarantine, orphans.has(shard))
    yield { ...stored, damaged: stored.damaged + unattributed }
    unattributed = 0
  }
  if (lostByRebuild === 0) return
  yield null // lets a caller stop first, as before a shard is quarantined
  forgetRebuild(file)
}

/**
 * @param isOrphan whether the shard has lost its snapshot, and its blocks are already quarantined
 */
export function* readShard (
  contents: FileContents,
  shard: number,
  deltas: readonly DeltaRow[],
  inQuarantine: Quarantining,
  isOrphan: boolean
): ReadSteps<StoredShard> {
  const { sql, live, lists } = contents
  const blocks: Array<Uint8Array | undefined> = isOrphan ? [undefined] : []
  for (const id of lists.currentOf(shard)) {
    if (blocks.push(readBlockRow(sql, shard, id)) % ROWS_PER_STEP === 0) yield null
  }
  const inspection = inspectShard({
    shard,
    folded: live.snapshotSeqOf(shard),
    snapshot: sql.snapshot.get(shard),
    blocks,
    deltas,
    cursors: sql.cursors.all(shard)
  })
  const { stored } = inspection
  if (stored.damaged > 0) {
    yield null // a caller that reads ahead stops here, as it may never pass this shard on
    quarantineDamage(contents, inspection, deltas, inQuarantine)
  }
  return { ...stored, snapshot: stored.snapshot && splitIds(stored.snapshot).snapshot }
}

function* readSnapshotSeqs ({ sql }: SqliteFile): ReadSteps<SnapshotSeqRow[]> {
  const folded: SnapshotSeqRow[] = []
  for (;;) {
    const page = sql.folded.all(folded.at(-1)?.shard ?? -1)
    if (page.length === 0) return folded
    folded.push(...page)
    yield null
  }
}

/** Reads the contents of a store that is used before its shards were read. */
export function readContents (file: SqliteFile, limits: Limits): FileContents {
  const { db, sql } = file
  const folded = readAtOnce(readSnapshotSeqs(file))
  const live = new LiveDeltas(folded)
  for (const { id, places } of sql.places.iterate()) live.found({ id, places: intactDescriptors(places) })
  return { db, sql, limits, live, lists: readAtOnce(readBlockLists(sql, folded)) }
}

export function readAtOnce<Result> (steps: ReadSteps<Result>): Result {
  for (;;) {
    const { done, value } = steps.next()
    if (done === true) return value
  }
}
