/** Reads, appends and deletes the rows of the table `blocks`. */
import { isBytes } from '../../../engine/checks/plain.js'
import type { StoreBatch } from '../../store.js'
import type { SnapshotSeqRow, Statements } from '../sqlite-file.js'
import { ROWS_PER_STEP } from '../sqlite-statements.js'
import { blockChecksum, snapshotChecksum } from '../stored-blobs.js'
import { BlockLists, splitIds, type BlockPlan } from './block-lists.js'
import { compress, decompress } from './compression.js'

/** A deleted row counts as at least this many bytes, because it may lie on a page of its own. */
const LEAST_ROW_BYTES = 2048
/** A larger row lies mostly on overflow pages, which are freed without being written. */
const SMALL_ROW_BYTES = 4096

/** Reads which rows exist, and which shards own them. Yields null between steps. */
export function* readBlockLists (
  sql: Statements,
  folded: readonly SnapshotSeqRow[]
): Generator<null, BlockLists, undefined> {
  const lists = new BlockLists()
  let rows = 0
  for (const id of sql.blockIds.iterate()) {
    lists.found(id)
    // repairOrder has cached the pages
    if (++rows % (ROWS_PER_STEP * ROWS_PER_STEP) === 0) yield null
  }
  for (const { shard, folded: upTo } of folded) {
    const { data, checksum } = sql.snapshot.get(shard) ?? {}
    if (isBytes(data) && checksum === snapshotChecksum(data, shard, upTo)) {
      lists.named(shard, splitIds(data).ids)
    }
    if (++rows % (ROWS_PER_STEP * ROWS_PER_STEP) === 0) yield null
  }
  return lists
}

/** Undefined when the row is missing or damaged. */
export function readBlockRow (sql: Statements, shard: number, id: number): Uint8Array | undefined {
  const { data, checksum } = sql.block.get(id) ?? {}
  return isBytes(data) && checksum === blockChecksum(data, shard, id) ? decompress(data) : undefined
}

/**
 * Deletes and appends blocks, as part of a transaction.
 * @param freeBytes how many bytes of dead rows to delete. Infinity means that the file is full.
 *   Pending blocks then move into memory, so that they take no space from anything else
 * @returns a function to call once the transaction is committed
 */
export function writeBlocks (
  { sql, lists }: { readonly sql: Statements, readonly lists: BlockLists },
  batch: StoreBatch,
  plan: BlockPlan,
  freeBytes: number
): () => void {
  const isFull = freeBytes === Infinity
  const small = new Set(
    plan.dying.filter(id => (sql.blockBytes.get(id) ?? Infinity) < SMALL_ROW_BYTES)
  )
  const dead = isFull ? lists.deadWith(plan) : lists.dueWith(plan, small)
  const deleted = dropDead(sql, dead, freeBytes)
  const fresh = new Map(
    batch.blocks.map(({ shard, block }, i) => [plan.ids[i] as number, { shard, block }])
  )
  for (const id of plan.dying) fresh.delete(id)
  for (const { shard } of batch.snapshots) {
    for (const id of plan.shards.get(shard)?.current ?? []) {
      const block = lists.held.get(id)
      if (block !== undefined) fresh.set(id, { shard, block })
    }
  }
  const held = new Map<number, Uint8Array>()
  for (const [shard, id] of isFull ? lists.waitingWith(plan) : []) {
    const block = fresh.get(id)?.block ?? readBlockRow(sql, shard, id)
    if (block === undefined) continue
    held.set(id, new Uint8Array(block))
    if (!fresh.delete(id)) sql.dropBlock.run(id)
  }
  for (const [id, { shard, block }] of fresh) {
    const data = compress(block, 'quick')
    sql.putBlock.run(id, shard, blockChecksum(data, shard, id), data)
  }
  return () => {
    for (const id of fresh.keys()) lists.held.delete(id)
    for (const [id, block] of held) lists.held.set(id, block)
    lists.done(plan, deleted, small)
  }
}

/** Deletes rows until `bytes` are freed. @returns their ids */
function dropDead (sql: Statements, dead: Iterable<number>, bytes: number): number[] {
  const deleted: number[] = []
  let left = bytes
  for (const id of dead) {
    if (left <= 0) break
    left -= Math.max(LEAST_ROW_BYTES, sql.blockBytes.get(id) ?? 0)
    sql.dropBlock.run(id)
    deleted.push(id)
  }
  return deleted
}
