/**
 * Starts a cache whose shards may be cold (SPEC S19).
 *
 * A small store that fits the memory budget is checked and loaded whole (storage/loading.ts). Of
 * any other store, only the shard metadata is read, and damage to blocks is found when they are
 * read.
 */
import { bufferOf, latin1Of } from '../../engine/base/bytes.js'
import { EMPTY_VECTOR, type StateVector } from '../../engine/base/state-vector.js'
import { decodeSnapshot, firstLateBlock, isCurrentSnapshot } from '../../engine/blocks/snapshot.js'
import { heapOfMetadata } from '../../engine/cold/heap-size.js'
import { DamageError } from '../../engine/cold/partial-shard.js'
import { EMPTY_METADATA, endInMetadata, freshRuns, metadataAfter, plainRuns,
  type ColdMetadata } from '../../engine/cold/shard-metadata.js'
import type { Limits } from '../../engine/limits.js'
import { PURGE_FORM, type Run } from '../../engine/log/update.js'
import { limitsOfStored } from '../../engine/merge.js'
import { eachInSteps, runInSlices, type Steps } from '../../engine/time-slices.js'
import { purgedIn } from '../../engine/tombstone-gc.js'
import { ROW_BYTES } from '../../engine/tombstones/archive.js'
import { joinHorizons, NO_HORIZON } from '../../engine/tombstones/horizon.js'
import type { KnownByShard } from '../residency.js'
import { blobsIn, type Store, type StoredShard } from '../store.js'
import type { ColdShards } from './cold-shards.js'
import type { SpillingContext } from './context.js'

/*
 * Finds delta logs that do not continue their snapshot, although deltas arrive in any order. A node
 * that is killed between a repair and the next compaction leaves such a log, and the shard's
 * metadata would then include entries that are in the quarantine.
 */

type Clocks = Pick<Run, 'incarnation' | 'clock' | 'length'>

export class DeltaLogHoles {
  /**
   * For each shard with an out-of-order delta: the metadata before that delta, and all clocks
   * since.
   */
  readonly #unordered = new Map<number, { readonly row: ColdMetadata, readonly clocks: Clocks[] }>()

  /** @param row the shard's metadata before this delta */
  note (shard: number, row: ColdMetadata, runs: readonly Run[]): void {
    let deltaLog = this.#unordered.get(shard)
    if (deltaLog === undefined && freshRuns(row, runs) !== null) return
    this.#unordered.set(shard, deltaLog ??= { row, clocks: [] })
    for (const { incarnation, clock, length } of runs) {
      deltaLog.clocks.push({ incarnation, clock, length })
    }
  }

  *finding (limits: Limits, onHole: (shard: number) => void): Steps {
    yield* eachInSteps(this.#unordered, limits, ([shard, { row, clocks }]) => {
      const ends = new Map<number, number>()
      for (const { incarnation, clock, length } of clocks.sort((a, b) => a.clock - b.clock)) {
        const end = ends.get(incarnation) ?? endInMetadata(row, incarnation)
        if (clock > end) return onHole(shard)
        ends.set(incarnation, Math.max(end, clock + length))
      }
    }, ([, { clocks }]) => clocks.length)
  }
}

/*
 * Reads the metadata of each shard, and none of its blocks (SPEC S19). The metadata comes from the
 * snapshot, and is updated with the delta log. If a delta log has anything but updates and purges,
 * its shard was resident when the last process ended, and is loaded whole.
 */

export interface StartupMetadata {
  /**
   * Metadata of the shards with deltas, until all deltas are read. That of others is in the table.
   */
  readonly withDeltas: Map<number, ColdMetadata>
  /**
   * For each shard with purges in its delta log, the vector above the tombstones that they remove.
   */
  readonly purged: Map<number, Map<number, number>>
  /** The shards that have to be read whole. */
  readonly whole: Set<number>
  readonly withCursors: number[]
  readonly holes: DeltaLogHoles
  /** The estimated memory that all shards would take if they were loaded. */
  bytes: number
  newestStamp: number
}

/**
 * Decoding a blob costs as much as this many entries. ITEM_BYTES is the typical size of an entry.
 */
const ITEMS_PER_BLOB = 2
const ITEM_BYTES = 128

/**
 * @returns null if the store has to be repaired. No metadata is kept then
 * @throws StoreError
 */
export async function readStartupMetadata (
  context: SpillingContext
): Promise<StartupMetadata | null> {
  const { cold, table, limits } = context
  const rows: StartupMetadata = {
    withDeltas: new Map(),
    purged: new Map(),
    whole: new Set(),
    withCursors: [],
    holes: new DeltaLogHoles(),
    bytes: 0,
    newestStamp: 0
  }
  let taking: Promise<unknown> | undefined
  for (let number = 0;; number++) {
    // The store reads a page while the previous one is processed.
    const [page] = await Promise.all([cold.rows(number), taking])
    if (page === null) {
      await runInSlices(
        rows.holes.finding(limits, shard => needsWhole(context, rows, shard)),
        context
      )
      await runInSlices(
        eachInSteps(
          rows.withDeltas,
          limits,
          ([shard, row]) =>
            table.coldMetadata.set(shard, withRaisedHorizon(row, rows.purged.get(shard), limits)),
          () => ITEMS_PER_BLOB
        ),
        context
      )
      rows.withDeltas.clear()
      return rows
    }
    if (page.kind === 'damaged') {
      forgetMetadata(context, context.topology.allNumbers())
      return null
    }
    if (page.kind === 'cursors') { for (const shard of page.shards) rows.withCursors.push(shard) }
    else {
      const steps = eachInSteps(
        blobsIn({ ...page.blobs, bytes: bufferOf(page.blobs.bytes) }),
        limits,
        ({ shard, blob }) => takeBlob(context, rows, shard, blob, page.kind === 'snapshots'),
        ({ blob }) => ITEMS_PER_BLOB + blob.length / ITEM_BYTES
      )
      taking = Promise.resolve().then(() => runInSlices(steps, context))
    }
  }
}

function forgetMetadata ({ table, persister }: SpillingContext, shards: Iterable<number>): void {
  for (const shard of shards) {
    table.coldMetadata.delete(shard)
    persister.deltaLogs.drop(shard)
  }
}

/** Discards the shard's metadata, and marks the shard to be loaded whole. */
function needsWhole (context: SpillingContext, rows: StartupMetadata, shard: number): void {
  rows.whole.add(shard)
  rows.withDeltas.delete(shard)
  forgetMetadata(context, [shard])
}

function takeBlob (
  context: SpillingContext,
  rows: StartupMetadata,
  shard: number,
  blob: Uint8Array,
  isSnapshot: boolean
): void {
  const { topology, incarnation } = context
  if (rows.whole.has(shard)) return
  const row = isSnapshot
    ? ofSnapshot(context, rows, shard, blob)
    : ofDelta(context, rows, shard, blob)
  // In the last two cases, loading the shard makes the start fail.
  if (row === null || !topology.knows(shard) || endInMetadata(row, incarnation) > 0) {
    return needsWhole(context, rows, shard)
  }
  rows.newestStamp = Math.max(rows.newestStamp, row.facts.newestStamp)
}

function ofSnapshot (
  { table, persister, limits }: SpillingContext,
  rows: StartupMetadata,
  shard: number,
  blob: Uint8Array
): ColdMetadata | null {
  let text: string | undefined
  const onRow = (from: number, to: number): void => {
    text = latin1Of({ bytes: bufferOf(blob), from, to })
  }
  const snapshot = isCurrentSnapshot(blob) ? decodeSnapshot(blob, limits, onRow) : null
  if (snapshot === null) return null
  table.coldMetadata.set(shard, snapshot, text)
  persister.deltaLogs.snapshot(shard, blob.length + snapshot.blockBytes)
  persister.deltaLogs.hasLateBlocks(shard, snapshot.checksums.length - firstLateBlock(snapshot))
  const pagedBytes = (snapshot.horizon.archive.pages?.size ?? 0) * ROW_BYTES
  rows.bytes += heapOfMetadata(snapshot, snapshot.blockBytes - pagedBytes)
  return snapshot
}

function ofDelta (
  { table, persister, limits }: SpillingContext,
  rows: StartupMetadata,
  shard: number,
  blob: Uint8Array
): ColdMetadata | null {
  const before = rows.withDeltas.get(shard) ??
    (table.isSpilled(shard) ? table.coldMetadata.get(shard) : EMPTY_METADATA)
  const runs = blob[0] === PURGE_FORM
    ? notePurge(rows, shard, blob)
    : plainRuns(before.horizon, blob, limitsOfStored(limits))
  if (runs === null) return null
  rows.holes.note(shard, before, runs)
  const row = metadataAfter(before, runs, limits)
  rows.withDeltas.set(shard, row)
  persister.deltaLogs.delta(shard, blob.length)
  rows.bytes += heapOfMetadata(row, blob.length) -
    (before === EMPTY_METADATA ? 0 : heapOfMetadata(before, 0))
  return row
}

/** @returns an empty list of runs, or null if this release cannot read the purge */
function notePurge ({ purged }: StartupMetadata, shard: number, purge: Uint8Array): [] | null {
  const below = purged.get(shard) ?? new Map<number, number>()
  purged.set(shard, below)
  try {
    for (const [incarnation, clock] of purgedIn(purge)) {
      below.set(incarnation, Math.max(clock + 1, below.get(incarnation) ?? 0))
    }
    return []
  } catch {
    return null
  }
}

/** Raises the GC horizon. Call it after all deltas, because they arrive in any order. */
function withRaisedHorizon (
  row: ColdMetadata,
  below: StateVector | undefined,
  limits: Limits
): ColdMetadata {
  if (below === undefined) return row
  return {
    ...row,
    horizon: joinHorizons({ ...NO_HORIZON, ...row.horizon }, { ...NO_HORIZON, below }, limits)
  }
}

/**
 * Reads a shard as Store.shards returns it, without cursors. @returns undefined if it is damaged
 */
async function readWholeShard (
  { cold, store, limits }: SpillingContext,
  shard: number
): Promise<StoredShard | undefined> {
  const deltaLog = await cold.tail(shard)
  if (deltaLog === undefined) return undefined
  const { snapshot, onlyBlock } = deltaLog
  const count = (snapshot && decodeSnapshot(snapshot, limits))?.checksums.length ?? 0
  const blocks: Uint8Array[] = []
  while (blocks.length < count) {
    const block = onlyBlock ?? await store.readBlock(shard, blocks.length)
    if (block === undefined) return undefined
    blocks.push(block)
  }
  const deltas = Array.from(blobsIn(deltaLog.deltas), ({ blob }) => blob)
  return { shard, snapshot, blocks, deltas, cursors: [], damaged: 0 }
}

/** In memory, records take about this many times their compressed size. */
const HEAP_PER_FILE_BYTE = 8

/**
 * @param first the result of readStartupMetadata
 * @param load loads the given shards into memory
 * @returns the stored entries of each shard that was not passed to `load`
 * @throws StoreError
 */
export async function readBack (
  { context, cursors, hydrating }: ColdShards,
  first: StartupMetadata | null,
  load: (store: Pick<Store, 'shards'>) => Promise<void>
): Promise<KnownByShard> {
  const { cold, store, table, limits, budget, topology, clock, onEvent } = context
  const storeBytes = await cold.bytes()
  let rows = first
  const mostBytes = Math.min(
    budget.heapBytes / 2 / budget.caches,
    limits.maxCheckedStoreBytes * HEAP_PER_FILE_BYTE
  )
  if (storeBytes <= limits.maxCheckedStoreBytes && (rows?.bytes ?? storeBytes) <= mostBytes) {
    forgetMetadata(context, topology.allNumbers())
    await load(store)
    return new Map()
  }
  const damaged: number[] = []
  const repair = async (suspect?: number): Promise<void> => {
    for (const damage of await cold.mend(suspect)) {
      onEvent({ type: 'shard-damaged', ...damage })
      damaged.push(damage.shard)
    }
  }
  rows ??= await repair().then(() => readStartupMetadata(context)) ?? stillDamaged()
  for (const shard of rows.whole) {
    const before = damaged.length
    const stored = await readWholeShard(context, shard) ??
      await repair(shard).then(() => readWholeShard(context, shard)) ?? stillDamaged()
    await load({ shards: () => [stored] })
    // The metadata of these shards now describes more than the store has.
    for (const other of damaged.slice(before).filter(each => table.isSpilled(each))) {
      needsWhole(context, rows, other)
    }
  }
  for (const shard of [...damaged, ...rows.whole]) {
    context.persister.deltaLogs.needsCompaction(shard)
  }
  for (const shard of rows.purged.keys()) {
    if (table.isSpilled(shard)) hydrating.withPurges.add(shard)
  }
  const known = table.coldMetadata.known()
  for (const shard of [...rows.withCursors, ...damaged].filter(each => topology.knows(each))) {
    cursors.groups.add(topology.groupOf(shard))
    if (!table.isSpilled(shard) && !rows.whole.has(shard)) known.set(shard, () => EMPTY_VECTOR)
  }
  clock.observe(rows.newestStamp)
  return known
}

function stillDamaged (): never {
  throw new DamageError('the store is damaged again right after it was repaired. Check the disk')
}
