/**
 * The contents of an open SQLite file, and how a batch changes them. Which deltas and blocks are
 * still needed is kept in memory, and changes only once a transaction is in the file.
 */
import { errorCodeOf } from '../../engine/base/thrown.js'
import { isBytes } from '../../engine/checks/plain.js'
import type { Limits } from '../../engine/limits.js'
import { bytesInBatch, type StoreBatch } from '../store.js'
import { withIds, type BlockLists } from './blocks/block-lists.js'
import { writeBlocks } from './blocks/block-table.js'
import { intactDescriptors, type CommitRow } from './commits/commit-row.js'
import type { LiveDeltas } from './commits/live-deltas.js'
import type { SqliteFile, Transaction } from './sqlite-file.js'
import { cursorChecksum, snapshotRowChecksum, snapshotChecksum } from './stored-blobs.js'

export interface FileContents extends Pick<SqliteFile, 'db' | 'sql'> {
  readonly live: LiveDeltas
  readonly lists: BlockLists
  readonly limits: Limits
}

/** Takes the place of the data in the checksum of a row without a snapshot. */
export const NO_SNAPSHOT = new Uint8Array()

/** @param atomically runs the transaction that writes the batch */
export function writeBatch (
  contents: FileContents,
  batch: StoreBatch,
  atomically: Transaction = contents.sql.atomically
): void {
  try {
    // Dead rows are deleted gradually, because SQLite reads every page of a row to delete it.
    write(contents, batch, bytesInBatch(batch) + contents.limits.maxCommitBytes, atomically)
  } catch (error) {
    if (errorCodeOf(error) !== 'SQLITE_FULL') throw error
    freeSpace(contents)
    write(contents, batch, Infinity, atomically)
  }
}

/**
 * Live deltas are normally copied out of wasteful rows after a commit, but a full file may accept
 * no commit.
 */
function freeSpace (contents: FileContents): void {
  const wasteful = contents.live.mostlyDead(contents.limits)
  try {
    if (wasteful.length > 0) copyLiveDeltas(contents, wasteful)
  } catch (error) {
    if (errorCodeOf(error) !== 'SQLITE_FULL') throw error
  }
}

/** @param freeBytes see writeBlocks. The same amount of dead commit rows is deleted */
function write (
  contents: FileContents,
  batch: StoreBatch,
  freeBytes: number,
  atomically: Transaction
): void {
  const { sql, live, lists } = contents
  const dead = live.dead(freeBytes)
  const replaced = new Set(batch.snapshots.map(({ shard }) => shard))
  const deltas = replaced.size === 0
    ? batch.deltas
    : batch.deltas.filter(({ shard }) => !replaced.has(shard))
  const row = deltas.length === 0 ? undefined : live.next(deltas, batch.drops)
  const plan = lists.plan(batch)
  const folded = new Map<number, number>()
  const noteBlocks = atomically(() => {
    // Delete first: a full store has only the space that this frees.
    for (const id of dead) sql.dropCommit.run(id)
    for (const { shard } of batch.snapshots) sql.dropSnapshot.run(shard)
    const note = writeBlocks(contents, batch, plan, freeBytes)
    for (const shard of batch.drops) {
      folded.set(shard, putSnapshot(contents, shard, null))
      sql.dropCursors.run(shard)
    }
    for (const { shard, snapshot } of batch.snapshots) {
      const data = withIds(plan.shards.get(shard)?.current ?? [], snapshot)
      folded.set(shard, putSnapshot(contents, shard, data))
    }
    if (row !== undefined) sql.putCommit.run(row.id, row.places, row.data)
    for (const { shard, consumerGroup, cursor } of batch.cursors) {
      if (cursor === null) {
        sql.dropCursor.run(shard, consumerGroup)
        continue
      }
      sql.putCursor.run(shard, consumerGroup, cursor, cursorChecksum(cursor, shard, consumerGroup))
    }
    return note
  })
  for (const [shard, upTo] of folded) live.folded(shard, upTo)
  if (row !== undefined) live.found(row)
  live.deleted(dead)
  noteBlocks()
}

/**
 * @param data the result of withIds; null for a shard that has no snapshot, or was dropped
 * @returns the snapshot's sequence number, for LiveDeltas.folded
 */
export function putSnapshot (
  { sql, live }: FileContents,
  shard: number,
  data: Uint8Array | null
): number {
  const folded = data === null ? live.nextDropOf(shard) : live.lastOf(shard) + 1
  if (folded === 0) return 0
  const checksum = snapshotChecksum(data ?? NO_SNAPSHOT, shard, folded)
  sql.putSnapshot.run(shard, folded, checksum, snapshotRowChecksum(shard, folded, checksum), data)
  return folded
}

/** Deletes every dead delta and block, also from rows that are mostly live. */
export function dropAllDead (contents: FileContents): void {
  const { live, limits } = contents
  for (let ids; (ids = live.mostlyDead(limits, true)).length > 0;) copyLiveDeltas(contents, ids)
  const nothing = { deltas: [], blocks: [], snapshots: [], cursors: [], drops: [] }
  write(contents, nothing, Infinity, contents.sql.atomically)
}

/** Copies the live deltas of these commit rows into one new row, and deletes the old rows. */
export function copyLiveDeltas ({ sql, live }: FileContents, ids: readonly number[]): void {
  const rows: CommitRow[] = []
  for (const id of ids) {
    const row = sql.readCommit.get(id - 1)
    const isWhole = row?.id === id && isBytes(row.data) && intactDescriptors(row.places) === row.places
    if (isWhole) rows.push(row)
    else live.damaged(id)
  }
  if (rows.length < ids.length) return
  const copy = live.copyOf(rows)
  sql.atomically(() => {
    for (const id of ids) sql.dropCommit.run(id) // delete first, as the file may be full
    sql.putCommit.run(copy.id, copy.places, copy.data)
  })
  live.copied(ids, copy)
}
