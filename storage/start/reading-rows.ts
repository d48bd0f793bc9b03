/**
 * A start reads the row of each shard, and none of its blocks (SPEC S19). The row is that of the
 * snapshot, brought up to date by the tail. A shard whose tail has more than updates and burials
 * was in memory when the last life ended, and is read whole.
 */
import { ROW_BYTES } from '../../engine/archive/table.js'
import { NO_SHARD_ROW, endInRow, rowAfter, type ColdRow } from '../../engine/cold/shard-row.js'
import { decodeSnapshot, firstLateBlock, isCurrentSnapshot } from '../../engine/blocks/snapshot.js'
import type { SpillingContext } from '../spilling/spilling-context.js'
import { bufferOf, latin1Of } from '../../engine/bytes/byte-reader.js'
import type { StoredShard } from '../store.js'
import { blobsIn } from '../cold-reads.js'
import { eachInSteps, inTurns } from '../../engine/steps.js'
import { heapOfRow } from '../../engine/cold/heap-bytes.js'
import { limitsOfStored } from '../../engine/merge/merging.js'
import { plainRuns } from '../../engine/cold/blind-writes.js'
import { BURIAL_FORM } from '../../engine/log/premise.js'
import type { Limits } from '../../engine/limits.js'
import { NO_FLOOR, joinFloors } from '../../engine/garbage/floor.js'
import type { StateVector } from '../../engine/base/state-vector.js'
import { buriedIn } from '../../engine/collection/burials.js'
import { TailHoles } from './tail-holes.js'

export interface StartRows {
  /** The rows of shards with a tail, until all deltas were read. All others are in the table. */
  readonly tailed: Map<number, ColdRow>
  /** Of shards whose tails have burials: the vector above the tombstones that these drop. */
  readonly buried: Map<number, Map<number, number>>
  /** The shards that have to be read whole. */
  readonly whole: Set<number>
  readonly withCursors: number[]
  readonly holes: TailHoles
  /** About what all would take in memory. */
  bytes: number
  newestStamp: number
}

/** To decode a row takes as long as to visit so many entries; and about the bytes of an entry. */
const ITEMS_PER_BLOB = 2
const ITEM_BYTES = 128

/** @returns null where the store has to be mended: no row stays then. @throws StoreError */
export async function readStartRows (context: SpillingContext): Promise<StartRows | null> {
  const { cold, table, limits } = context
  const rows: StartRows = {
    tailed: new Map(),
    buried: new Map(),
    whole: new Set(),
    withCursors: [],
    holes: new TailHoles(),
    bytes: 0,
    newestStamp: 0
  }
  let taking: Promise<unknown> | undefined
  for (let number = 0;; number++) {
    // The store reads a page while the one before is taken.
    const [page] = await Promise.all([cold.rows(number), taking])
    if (page === null) {
      await inTurns(rows.holes.finding(limits, shard => needsWhole(context, rows, shard)), context)
      await inTurns(
        eachInSteps(
          rows.tailed,
          limits,
          ([shard, row]) => table.rows.set(shard, above(row, rows.buried.get(shard), limits)),
          () => ITEMS_PER_BLOB
        ),
        context
      )
      rows.tailed.clear()
      return rows
    }
    if (page.kind === 'damaged') {
      forgetRows(context, context.topology.allNumbers())
      return null
    }
    if (page.kind === 'cursors') { for (const shard of page.shards) rows.withCursors.push(shard) }
    else {
      const steps = eachInSteps(
        blobsIn({ ...page.blobs, bytes: bufferOf(page.blobs.bytes) }),
        limits,
        ({ shard, blob }) => take(context, rows, shard, blob, page.kind === 'snapshots'),
        ({ blob }) => ITEMS_PER_BLOB + blob.length / ITEM_BYTES
      )
      taking = Promise.resolve().then(() => inTurns(steps, context))
    }
  }
}

export function forgetRows ({ table, persister }: SpillingContext, shards: Iterable<number>): void {
  for (const shard of shards) {
    table.rows.delete(shard)
    persister.tails.drop(shard)
  }
}

/** The row of the shard does not count. */
export function needsWhole (context: SpillingContext, rows: StartRows, shard: number): void {
  rows.whole.add(shard)
  rows.tailed.delete(shard)
  forgetRows(context, [shard])
}

function take (
  context: SpillingContext,
  rows: StartRows,
  shard: number,
  blob: Uint8Array,
  isSnapshot: boolean
): void {
  const { topology, incarnation } = context
  if (rows.whole.has(shard)) return
  const row = isSnapshot
    ? ofSnapshot(context, rows, shard, blob)
    : ofDelta(context, rows, shard, blob)
  // The start refuses the last two, as it reads them.
  if (row === null || !topology.knows(shard) || endInRow(row, incarnation) > 0) {
    return needsWhole(context, rows, shard)
  }
  rows.newestStamp = Math.max(rows.newestStamp, row.facts.newestStamp)
}

function ofSnapshot (
  { table, persister, limits }: SpillingContext,
  rows: StartRows,
  shard: number,
  blob: Uint8Array
): ColdRow | null {
  let text: string | undefined
  const onRow = (from: number, to: number): void => {
    text = latin1Of({ bytes: bufferOf(blob), from, to })
  }
  const snapshot = isCurrentSnapshot(blob) ? decodeSnapshot(blob, limits, onRow) : null
  if (snapshot === null) return null
  table.rows.set(shard, snapshot, text)
  persister.tails.snapshot(shard, blob.length + snapshot.blockBytes)
  persister.tails.hasLateBlocks(shard, snapshot.checksums.length - firstLateBlock(snapshot))
  const pagedBytes = (snapshot.floor.archive.pages?.size ?? 0) * ROW_BYTES
  rows.bytes += heapOfRow(snapshot, snapshot.blockBytes - pagedBytes)
  return snapshot
}

function ofDelta (
  { table, persister, limits }: SpillingContext,
  rows: StartRows,
  shard: number,
  blob: Uint8Array
): ColdRow | null {
  const before = rows.tailed.get(shard) ??
    (table.isSpilled(shard) ? table.rows.get(shard) : NO_SHARD_ROW)
  const runs = blob[0] === BURIAL_FORM
    ? noteBurial(rows, shard, blob)
    : plainRuns(before.floor, blob, limitsOfStored(limits))
  if (runs === null) return null
  rows.holes.note(shard, before, runs)
  const row = rowAfter(before, runs, limits)
  rows.tailed.set(shard, row)
  persister.tails.delta(shard, blob.length)
  rows.bytes += heapOfRow(row, blob.length) - (before === NO_SHARD_ROW ? 0 : heapOfRow(before, 0))
  return row
}

/** @returns no runs; null where this release cannot read it */
function noteBurial ({ buried }: StartRows, shard: number, burial: Uint8Array): [] | null {
  const below = buried.get(shard) ?? new Map<number, number>()
  buried.set(shard, below)
  try {
    for (const [life, clock] of buriedIn(burial)) {
      below.set(life, Math.max(clock + 1, below.get(life) ?? 0))
    }
    return []
  } catch {
    return null
  }
}

/** Behind all deltas, which come in any order. */
function above (row: ColdRow, below: StateVector | undefined, limits: Limits): ColdRow {
  if (below === undefined) return row
  return {
    ...row,
    floor: joinFloors({ ...NO_FLOOR, ...row.floor }, { ...NO_FLOOR, below }, limits)
  }
}

/** As Store.shards gives it, without cursors. @returns undefined where something is damaged */
export async function readWholeShard (
  { cold, store, limits }: SpillingContext,
  shard: number
): Promise<StoredShard | undefined> {
  const tail = await cold.tail(shard)
  if (tail === undefined) return undefined
  const { snapshot, onlyBlock } = tail
  const count = (snapshot && decodeSnapshot(snapshot, limits))?.checksums.length ?? 0
  const blocks: Uint8Array[] = []
  while (blocks.length < count) {
    const block = onlyBlock ?? await store.readBlock(shard, blocks.length)
    if (block === undefined) return undefined
    blocks.push(block)
  }
  const deltas = Array.from(blobsIn(tail.deltas), ({ blob }) => blob)
  return { shard, snapshot, blocks, deltas, cursors: [], damaged: 0 }
}
