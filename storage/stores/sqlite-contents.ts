/**
 * The contents of an open SQLite file, and how a batch changes them. The store tracks in memory
 * which deltas and blocks are still needed, and updates that only after a transaction is committed.
 */
import { ByteReader, ByteWriter } from '../../engine/base/bytes.js'
import { errorCodeOf } from '../../engine/base/thrown.js'
import { isBytes } from '../../engine/checks/arguments.js'
import type { Limits } from '../../engine/limits.js'
import { bytesInBatch, type StoreBatch } from '../store.js'
import { blockChecksum, cursorChecksum, snapshotChecksum,
  snapshotRowChecksum } from './checksums.js'
import { compress, decompress } from './compression.js'
import { intactDescriptors, type CommitRow, type LiveDeltas } from './sqlite-deltas.js'
import type { SnapshotSeqRow, SqliteFile, Statements, Transaction } from './sqlite-file.js'
import { ROWS_PER_STEP } from './sqlite-schema.js'

/*
 * Tracks which rows of the table `blocks` belong to which shard. Rows are appended, and only the
 * row of a snapshot lists its blocks: an index by shard would cost another page write per
 * compaction.
 *
 *   pending --a snapshot takes it--> current --the next snapshot, a drop--> dead --> deleted
 *      +--its index is written again, a drop, the store is closed-----------^
 *
 * A small block shares its page with others, and deleting it rewrites that page and often its
 * neighbours. So small dead blocks wait for a sweep, which deletes them in table order.
 *
 * Invariants:
 * - Nothing changes here before the transaction is committed.
 * - Fewer blocks wait for a sweep than there are shards with blocks.
 */

/** Row ids by block index: those of the current snapshot, and those pending for the next one. */
export interface ShardBlockIds {
  readonly current: readonly number[]
  readonly given: readonly number[]
}

/** The changes that one batch makes. */
interface BlockPlan {
  /** The ids for the blocks of the batch, in order. */
  readonly ids: readonly number[]
  readonly shards: ReadonlyMap<number, ShardBlockIds>
  readonly dying: readonly number[]
}

const NO_IDS: ShardBlockIds = { current: [], given: [] }

export class BlockLists {
  /**
   * Pending blocks for which the file had no space, by id. Only unfinished compactions have any.
   */
  readonly held = new Map<number, Uint8Array>()
  /** A shard with one block is kept as just that id. Lists would take five times the heap. */
  readonly #shards = new Map<number, ShardBlockIds | number>()
  readonly #dead = new Set<number>()
  /** Dead rows that wait for the next sweep. */
  readonly #unswept = new Set<number>()
  /** At startup only snapshots raise it, because the id of any other row may be corrupt. */
  #lastId = 0

  /** Notes a row that is in the file. It counts as dead unless `named` lists it later. */
  found (id: number): void {
    this.#dead.add(id)
  }

  /** No snapshot or running compaction has a greater id. */
  get lastId (): number {
    return this.#lastId
  }

  /** Notes the rows that a stored snapshot lists. */
  named (shard: number, ids: readonly number[]): void {
    this.#set(shard, { current: ids, given: ids })
    for (const id of ids) {
      this.#dead.delete(id)
      this.#lastId = Math.max(this.#lastId, id)
    }
  }

  currentOf (shard: number): readonly number[] {
    return this.#of(shard).current
  }

  #of (shard: number): ShardBlockIds {
    const ids = this.#shards.get(shard) ?? NO_IDS
    return typeof ids === 'number' ? { current: [ids], given: [ids] } : ids
  }

  #set (shard: number, ids: ShardBlockIds): void {
    const { current, given } = ids
    const isOne = current.length === 1 && given.length === 1 && current[0] === given[0]
    this.#shards.set(shard, isOne ? current[0] as number : ids)
  }

  plan ({ drops, blocks, snapshots }: Omit<StoreBatch, 'deltas' | 'cursors'>): BlockPlan {
    const shards = new Map(drops.map(shard => [shard, NO_IDS]))
    const of = (shard: number) => shards.get(shard) ?? this.#of(shard)
    let id = this.#lastId
    const ids = blocks.map(({ shard, index }) => {
      do id++
      while (this.#dead.has(id))
      const { current, given } = of(shard)
      shards.set(shard, { current, given: given.slice(0, index).concat(id) })
      return id
    })
    for (const { shard } of snapshots) shards.set(shard, { ...of(shard), current: of(shard).given })
    const dying = new Set(ids)
    for (const [shard, { current, given }] of shards) {
      const before = this.#of(shard)
      // An id never changes its index.
      for (const list of [before.current, before.given]) {
        list.forEach((each, i) => current[i] === each || given[i] === each || dying.add(each))
      }
      for (const each of given) dying.delete(each)
    }
    return { ids, shards, dying: [...dying] }
  }

  /** The pending blocks that belong to no snapshot once the plan is applied. */
  *waitingWith ({ shards }: BlockPlan): Generator<[shard: number, id: number], void, undefined> {
    for (const shard of new Set([...this.#shards.keys(), ...shards.keys()])) {
      const { current, given } = shards.get(shard) ?? this.#of(shard)
      for (const [index, id] of given.entries()) if (current[index] !== id) yield [shard, id]
    }
  }

  /** The rows that may be deleted in the plan's transaction, oldest first. */
  *deadWith ({ dying }: BlockPlan): Generator<number, void, undefined> {
    yield* this.#dead
    yield* this.#unswept
    yield* dying
  }

  /**
   * Like deadWith, without the rows that wait for a sweep.
   * @param small the dying rows that will wait for one
   */
  *dueWith ({ dying }: BlockPlan, small: ReadonlySet<number>): Generator<number, void, undefined> {
    yield* this.#dead
    for (const id of dying) if (!small.has(id)) yield id
  }

  done (
    { ids, shards, dying }: BlockPlan,
    deleted: readonly number[],
    small: ReadonlySet<number> = new Set()
  ): void {
    for (const [shard, lists] of shards) {
      if (lists === NO_IDS) this.#shards.delete(shard)
      else this.#set(shard, lists)
    }
    for (const id of dying) {
      if (!this.held.delete(id)) (small.has(id) ? this.#unswept : this.#dead).add(id)
    }
    for (const id of deleted) if (!this.#dead.delete(id)) this.#unswept.delete(id)
    this.#lastId = ids.at(-1) ?? this.#lastId
    if (this.#unswept.size < this.#shards.size) return
    for (const id of Float64Array.from(this.#unswept).sort()) this.#dead.add(id)
    this.#unswept.clear()
  }
}

/** The data of a snapshot's row: the ids of its blocks, then the snapshot. */
function withIds (ids: readonly number[], snapshot: Uint8Array): Uint8Array {
  const writer = ByteWriter.begin()
  writer.list(ids, id => writer.count(id))
  writer.bare(snapshot)
  return writer.end()
}

/** @param data must have passed its checksum */
export function splitIds (data: Uint8Array): { ids: number[], snapshot: Uint8Array } {
  const { ids, snapshot } = viewIds(data)
  return { ids, snapshot: new Uint8Array(snapshot) }
}

/** Like splitIds, without a copy. */
export function viewIds (data: Uint8Array): ReturnType<typeof splitIds> {
  const reader = new ByteReader(data)
  const ids = reader.list(() => reader.count())
  return { ids, snapshot: data.subarray(data.length - reader.left) }
}

/* Reads, appends and deletes the rows of the table `blocks`. */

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
function writeBlocks (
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
  for (const [shard, upTo] of folded) live.compacted(shard, upTo)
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
    const isWhole = row?.id === id && isBytes(row.data) &&
      intactDescriptors(row.places) === row.places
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
