/**
 * The readers of cold shards, each with its tail in memory (engine/cold/snapshot-reader.ts). The
 * last ones are kept, since the tail of a large shard takes far longer to read than one page.
 * Single records of a large shard are read without its tail (key-readers.ts).
 *
 *   invariants   a reader that is kept has the state vector of its shard's row
 */
import { DamageError } from '../../engine/cold/block-reads.js'
import type { PartialShardSource } from '../../engine/cold/excerpt.js'
import { KeyReaders, type Selected } from './key-readers.js'
import { eachOfDeltaLog, type OpenedShard, type StoredShardReads } from './stored-shards.js'
import { SnapshotReader } from '../../engine/cold/snapshot-reader.js'
import type { SpillingContext } from './spilling-context.js'
import { heapOfSnapshot } from '../../engine/cold/heap-bytes.js'
import { runInSlices } from '../../engine/steps.js'
import { sameVector } from '../../engine/base/state-vector.js'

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
      if (!sameVector(reader.stateVector, this.#context.table.rows.get(shard).stateVector)) {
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
    const mostBytes = this.#context.budget.bytes * BUDGET_SHARE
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
