/**
 * Reads records of cold shards from the store, without hydrating the shards.
 *
 * A reader has its shard's delta log in memory (engine/cold/partial-shard.ts). Recent readers are
 * cached, since the delta log of a large shard takes far longer to read than one page of records.
 * Single records of a large shard are read without its whole delta log (KeyReaders).
 *
 * Invariant: a cached reader has the same state vector as its shard's metadata.
 */
import { EMPTY_VECTOR, sameVector, type StateVector } from '../../engine/base/state-vector.js'
import { decodeSnapshot } from '../../engine/blocks/snapshot.js'
import { heapOfSnapshot } from '../../engine/cold/heap-size.js'
import { DamageError, eachStored, KeyRange, KeyReader, KeyRecords, SnapshotReader, type BlockSource,
  type PartialShardSource, type Selection } from '../../engine/cold/partial-shard.js'
import { eachInSteps, runInSlices, type Steps } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import { blobsIn, type DeltaLogFilter, type PackedBlobs, type StoredTail } from '../store.js'
import type { SpillingContext } from './context.js'

/*
 * Opens a cold shard as the store has it, plus the deltas that are not committed yet. So a read
 * does not wait for a commit, and reads continue while the disk is full.
 *
 * Invariants:
 * - Only a cold compaction replaces the snapshot of a cold shard. Reads wait for that one commit.
 * - A delta may be returned twice, but none is left out.
 */

export interface OpenedShard {
  readonly source: BlockSource
  readonly deltas: PackedBlobs
  /** The deltas that follow `deltas`. The array grows while the shard is open. */
  readonly later: readonly Uint8Array[]
}

export class StoredShardReads {
  readonly #context: SpillingContext
  readonly #open = new Map<number, Uint8Array[][]>()

  constructor (context: SpillingContext) {
    this.#context = context
  }

  appended (shard: number, delta: Uint8Array): void {
    for (const later of this.#open.get(shard) ?? []) later.push(delta)
  }

  /** @throws what `work` throws; DamageError, StoreError */
  open<T> (shard: number, work: (opened: OpenedShard) => Promise<T>): Promise<T> {
    return this.#withDeltaLog(
      shard,
      undefined,
      (deltaLog, later) =>
        work({ source: this.#sourceOf(shard, deltaLog), deltas: deltaLog.deltas, later })
    )
  }

  /** Like `open`, but stored deltas without any of the keys may be left out. */
  openDeltas<T> (
    shard: number,
    keys: readonly string[],
    work: (opened: Omit<OpenedShard, 'source'>) => Promise<T>
  ): Promise<T> {
    const filter = { keys, needsSnapshot: false }
    return this.#withDeltaLog(shard, filter, ({ deltas }, later) => work({ deltas, later }))
  }

  /** @throws DamageError, StoreError */
  blocksOf (shard: number): Promise<BlockSource> {
    const filter = { keys: [], needsSnapshot: true }
    return this.#withDeltaLog(
      shard,
      filter,
      deltaLog => Promise.resolve(this.#sourceOf(shard, deltaLog))
    )
  }

  #sourceOf (shard: number, { snapshot, onlyBlock }: StoredTail): BlockSource {
    const { store, limits, scheduler } = this.#context
    return {
      limits,
      snapshot: snapshot && decodeSnapshot(snapshot, limits),
      read: async index => onlyBlock ?? await store.readBlock(shard, index),
      inTurn: scheduler.of(shard)
    }
  }

  async #withDeltaLog<T> (
    shard: number,
    filter: DeltaLogFilter | undefined,
    work: (deltaLog: StoredTail, later: readonly Uint8Array[]) => Promise<T>
  ): Promise<T> {
    const { cold, persister } = this.#context
    while (persister.isReplacing(shard)) await persister.synced()
    const later = persister.unstoredDeltas(shard)
    this.#open.set(shard, [...this.#open.get(shard) ?? [], later])
    try {
      const deltaLog = await cold.tail(shard, filter)
      if (deltaLog === undefined) throw new DamageError(`shard ${shard} is damaged on disk`)
      return await work(deltaLog, later)
    } finally {
      const left = this.#open.get(shard)?.filter(each => each !== later) ?? []
      if (left.length > 0) this.#open.set(shard, left)
      else this.#open.delete(shard)
    }
  }
}

/** The typical size of an entry in a delta. Even a small delta costs as much as several entries. */
const ITEM_BYTES = 64
const ITEMS_PER_DELTA = 4

/**
 * Iterates over a delta log. `end` is called in the same step as the last delta, so no new delta
 * can arrive in between.
 */
export function* eachOfDeltaLog<T> (
  { source: { limits }, deltas, later }: OpenedShard,
  take: (delta: Uint8Array) => void,
  end: () => T
): Steps<T> {
  const weightOf = ({ length }: Uint8Array): number => ITEMS_PER_DELTA + length / ITEM_BYTES
  yield* eachInSteps(
    blobsIn(deltas),
    limits,
    ({ blob }) => take(blob),
    ({ blob }) => weightOf(blob)
  )
  // Deltas that arrive during these steps are taken at once, or writers could keep it from ending.
  const before = [...later]
  yield* eachInSteps(before, limits, take, weightOf)
  later.slice(before.length).forEach(take)
  return end()
}

/*
 * Reads records of cold shards by key (engine/cold/partial-shard.ts). The store finds the few
 * deltas that have these keys, so the rest of the delta log is not read.
 *
 * Invariant: the records of a shard's latest selection include the effect of all its deltas.
 */

export interface Selected {
  readonly reader: PartialShardSource
  readonly selection: Selection
}

interface CachedKeyReader {
  readonly opening: Promise<KeyReader>
  bytes: number
  latest?: KeyRecords | undefined
}

class KeyReaders {
  bytes = 0
  /** Ordered by last use, least recent first. */
  readonly #kept = new Map<number, CachedKeyReader>()

  constructor (
    private readonly context: SpillingContext,
    private readonly stored: StoredShardReads
  ) {}

  /** The shards with a cached reader, in eviction order. */
  get shards (): Iterable<number> {
    return this.#kept.keys()
  }

  /**
   * Only one call per shard may run at a time.
   * @returns null if the records are too many or too large for a partial shard
   * @throws DamageError, StoreError, UpdateRefusedError
   */
  async select (shard: number, keys: readonly string[]): Promise<Selected | null> {
    const kept = this.#of(shard)
    const reader = await kept.opening
    const { source } = reader
    const records = new KeyRecords(
      source,
      keys,
      () => this.context.table.summary(shard).stateVector
    )
    const [stored] = await Promise.all([
      reader.entriesOf(keys),
      this.stored.openDeltas(shard, keys, async deltas => {
        const steps = eachOfDeltaLog({ source, ...deltas }, delta => records.append(delta), () => {
          kept.latest = records
        })
        await runInSlices(steps, this.context, { inTurn: source.inTurn })
      })
    ])
    const selection = stored && records.select(stored)
    return selection && { reader: records, selection }
  }

  #of (shard: number): CachedKeyReader {
    const open = async (): Promise<KeyReader> => {
      const reader = await KeyReader.open(await this.stored.blocksOf(shard))
      if (this.#kept.get(shard) === kept) {
        this.bytes += kept.bytes = reader.bytes + heapOfSnapshot(reader.source.snapshot)
      }
      return reader
    }
    const kept: CachedKeyReader = this.#kept.get(shard) ?? {
      bytes: 0,
      opening: open().catch((error: unknown) => {
        if (this.#kept.get(shard) === kept) this.forget(shard)
        throw error
      })
    }
    this.#kept.delete(shard)
    this.#kept.set(shard, kept)
    return kept
  }

  isCurrent (shard: number, reader: PartialShardSource): boolean {
    return this.#kept.get(shard)?.latest === reader
  }

  appended (shard: number, delta: Uint8Array): void {
    this.#kept.get(shard)?.latest?.append(delta)
  }

  /** Call this when no cold read of the shard is waiting any more. */
  release (shard: number): void {
    const kept = this.#kept.get(shard)
    if (kept !== undefined) kept.latest = undefined
  }

  forget (shard: number): void {
    this.bytes -= this.#kept.get(shard)?.bytes ?? 0
    this.#kept.delete(shard)
  }
}

/** Share of the memory budget for readers. The most recently used one stays, whatever its size. */
const BUDGET_SHARE = 1 / 8

/** Compacting one stored byte takes about as long as loading this many bytes into a reader. */
const COMPACTION_COST = 4

interface CachedReader {
  readonly opening: Promise<SnapshotReader>
  reader?: SnapshotReader
  bytes: number
}

export class ColdReaders {
  #bytes = 0
  readonly #keyReaders: KeyReaders
  readonly #context: SpillingContext
  readonly #stored: StoredShardReads
  /** Ordered by last use, least recent first. */
  readonly #kept = new Map<number, CachedReader>()

  /** By shard, the bytes of its delta log that readers have loaded since its last compaction. */
  readonly #deltaLogBytesRead = new Map<number, number>()
  readonly #onCostlyDeltaLog: (shard: number) => void

  /** @param onCostlyDeltaLog called once rereading a delta log has cost as much as a compaction */
  constructor (
    context: SpillingContext,
    stored: StoredShardReads,
    onCostlyDeltaLog: (shard: number) => void
  ) {
    this.#onCostlyDeltaLog = onCostlyDeltaLog
    this.#context = context
    this.#stored = stored
    this.#keyReaders = new KeyReaders(context, stored)
  }

  get bytes (): number {
    return this.#bytes + this.#keyReaders.bytes
  }

  /** See KeyReaders.select. */
  async selectKeys (shard: number, keys: readonly string[]): Promise<Selected | null> {
    if (!this.#isSmall(shard) && this.#kept.get(shard)?.reader === undefined) {
      return await this.#keyReaders.select(shard, keys)
    }
    const reader = await this.of(shard)
    const selection = await reader.selectKeys(keys)
    return selection && { reader, selection }
  }

  /** Whether one call to the store returns the whole shard. */
  #isSmall (shard: number): boolean {
    const { persister, limits } = this.#context
    return persister.bytesOf(shard) <= limits.maxBlockBytes
  }

  /** @throws DamageError, StoreError, UpdateRefusedError */
  of (shard: number): Promise<SnapshotReader> {
    const kept: CachedReader = this.#kept.get(shard) ?? {
      bytes: 0,
      opening: this.#stored.open(shard, opened => this.#read(shard, opened, kept)).catch(
        (error: unknown) => {
          if (this.#kept.get(shard) === kept) this.#drop(shard)
          throw error
        }
      )
    }
    this.#kept.delete(shard)
    this.#kept.set(shard, kept)
    return kept.opening
  }

  async #read (shard: number, opened: OpenedShard, kept: CachedReader): Promise<SnapshotReader> {
    const reader = await SnapshotReader.open(opened.source)
    const steps = eachOfDeltaLog(opened, delta => reader.append(delta), () => {
      if (this.#kept.get(shard) !== kept) return
      if (
        !sameVector(reader.stateVector, this.#context.table.coldMetadata.get(shard).stateVector)
      ) {
        throw new DamageError(`some writes to shard ${shard} are missing from the store`)
      }
      kept.reader = reader
      this.#bytes += kept.bytes = reader.bytes + heapOfSnapshot(opened.source.snapshot)
    })
    await runInSlices(steps, this.#context, { inTurn: opened.source.inTurn })
    this.#countDeltaLog(shard, reader.bytes)
    return reader
  }

  #countDeltaLog (shard: number, bytes: number): void {
    const { persister, limits } = this.#context
    const read = bytes + (this.#deltaLogBytesRead.get(shard) ?? 0)
    const isCostly = read > persister.bytesOf(shard) * COMPACTION_COST
    // A short delta log costs no more than the block that the same read needs.
    if (isCostly || bytes < limits.maxBlockBytes) this.#deltaLogBytesRead.delete(shard)
    else this.#deltaLogBytesRead.set(shard, read)
    if (isCostly && bytes >= limits.maxBlockBytes) this.#onCostlyDeltaLog(shard)
  }

  /** Whether the reader has received every delta of the shard. */
  isCurrent (shard: number, reader: PartialShardSource): boolean {
    return this.#kept.get(shard)?.reader === reader || this.#keyReaders.isCurrent(shard, reader)
  }

  appended (shard: number, delta: Uint8Array): void {
    this.#keyReaders.appended(shard, delta)
    const kept = this.#kept.get(shard)
    if (kept?.reader === undefined) return
    const before = kept.reader.bytes
    kept.reader.append(delta)
    kept.bytes += kept.reader.bytes - before
    this.#bytes += kept.reader.bytes - before
  }

  forget (shard: number): void {
    this.#drop(shard)
    this.#keyReaders.forget(shard)
  }

  #drop (shard: number): void {
    this.#bytes -= this.#kept.get(shard)?.bytes ?? 0
    this.#kept.delete(shard)
  }

  /**
   * Call this when no cold read of the shard is waiting any more. A small reader is dropped at
   * once, because a cached one would soon be garbage in the old generation.
   */
  release (shard: number): void {
    if (this.#isSmall(shard)) this.forget(shard)
    else this.#keyReaders.release(shard)
  }

  trim (isInUse: (shard: number) => boolean): void {
    const mostBytes = this.#context.budget.heapBytes * BUDGET_SHARE
    let left = this.#kept.size
    for (const shard of this.#kept.keys()) {
      if (this.bytes <= mostBytes || --left === 0) break
      if (!isInUse(shard)) this.#drop(shard)
    }
    for (const shard of this.#keyReaders.shards) {
      if (this.#keyReaders.bytes <= mostBytes) return
      if (!isInUse(shard)) this.#keyReaders.forget(shard)
    }
  }
}

/*
 * Pages through an oversize shard in key order (SPEC S24). Its blocks are in log order, so one pass
 * collects the records of many pages. This is a window, and each scan of a shard has one.
 *
 * Invariant: a window has every stored record in its range, and every key that the delta log had at
 * `seen`. Each page adds the keys that were written since.
 */

interface KeyWindow {
  readonly shard: number
  readonly checksums: readonly number[]
  seen: StateVector
  readonly range: KeyRange
  /** Undefined once the window is filled. */
  filling: Promise<void> | undefined
  usedMs: number
}

/** Concurrent scans and exports of large cold shards. A further one loads its shard whole. */
const MAX_KEY_WINDOWS = 4

export class KeyWindows {
  /** The number of entries that all passes have examined. */
  looked = 0
  readonly #context: SpillingContext
  readonly #bytesOf: (shard: number) => number
  readonly #windows = new Set<KeyWindow>()

  /** @param bytesOf returns the window size for a shard */
  constructor (context: SpillingContext, bytesOf: (shard: number) => number) {
    this.#context = context
    this.#bytesOf = bytesOf
  }

  /**
   * @returns false if all windows are in use
   * @throws DamageError, StoreError
   */
  async prepare (shard: number, reader: SnapshotReader, after: string | null): Promise<boolean> {
    while (this.#context.table.isSpilled(shard)) {
      const window = this.#find(shard, reader, after) ?? this.#begin(shard, reader, after)
      if (window === undefined) return false
      window.usedMs = this.#context.ports.clock.monotonicMs()
      if (window.filling === undefined) return true
      await window.filling
    }
    return false
  }

  /** Whether a window has the page after a key, or will have it. */
  has (shard: number, after: string | null): boolean {
    return [...this.#windows].some(window => begins(window, shard, after))
  }

  #find (shard: number, reader: SnapshotReader, after: string | null): KeyWindow | undefined {
    return [...this.#windows].find(window => begins(window, shard, after) && reader.mayUse(window))
  }

  #begin (shard: number, reader: SnapshotReader, after: string | null): KeyWindow | undefined {
    const { ports } = this.#context
    if (this.#windows.size >= MAX_KEY_WINDOWS) this.trim(intervals.coldWaitMs)
    if (this.#windows.size >= MAX_KEY_WINDOWS) return undefined
    const window: KeyWindow = {
      shard,
      checksums: reader.source.snapshot?.checksums ?? [],
      seen: new Map(reader.stateVector),
      range: new KeyRange(after, this.#bytesOf(shard)),
      filling: undefined,
      usedMs: 0
    }
    this.#windows.add(window)
    window.filling = this.#fill(window.range, reader).then(() => {
      window.filling = undefined
      window.usedMs = ports.clock.monotonicMs()
    }, (error: unknown) => {
      this.#windows.delete(window)
      throw error
    })
    return window
  }

  async #fill (range: KeyRange, reader: SnapshotReader): Promise<void> {
    await eachStored(reader.source, 'indexed', entry => {
      this.looked++
      range.offer(entry.key, entry)
    })
    const steps = eachInSteps(
      reader.deltaLogAbove(EMPTY_VECTOR),
      this.#context.limits,
      ({ key }) => range.offer(key)
    )
    await runInSlices(steps, this.#context, { hasPriority: true })
  }

  /** @returns null if no window has the page, or a record is too large for a partial shard */
  select (
    shard: number,
    reader: SnapshotReader,
    after: string | null,
    most: number
  ): Selection | null {
    const window = this.#find(shard, reader, after)
    if (window === undefined || window.filling !== undefined) return null
    const { range, range: { records }, checksums } = window
    for (const { key } of reader.deltaLogAbove(window.seen)) range.offer(key)
    window.seen = new Map(reader.stateVector)
    const keys: string[] = []
    let next = range.last
    for (const key of records.keysFrom(after ?? '') as Iterable<string>) {
      if (keys.length >= most) {
        next = keys.at(-1) as string
        break
      }
      if (key !== after) keys.push(key)
    }
    // That was the window's last page, so it may be evicted. Until then, a retry can still use it.
    if (next === range.last) window.usedMs = -Infinity
    const selection = reader.selectScanned(keys, { checksums, records })
    return selection && { ...selection, next }
  }

  /** Call this when the shard is no longer cold, or was compacted. */
  forget (shard: number): void {
    for (const each of this.#windows) if (each.shard === shard) this.#windows.delete(each)
  }

  /** Evicts the windows that were unused for `idleMs`. */
  trim (idleMs: number): void {
    const nowMs = this.#context.ports.clock.monotonicMs()
    for (const each of this.#windows) {
      if (each.filling === undefined && nowMs - each.usedMs >= idleMs) this.#windows.delete(each)
    }
  }
}

function begins (window: KeyWindow, shard: number, after: string | null): boolean {
  const { after: from, last } = window.range
  const isWithin = window.filling === undefined && after !== null && after > (from ?? '') &&
    (last === null || after < last)
  return window.shard === shard && (from === after || isWithin)
}
