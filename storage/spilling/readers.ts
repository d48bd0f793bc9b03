/**
 * The readers of cold shards, each with its tail in memory (engine/cold/snapshot-reader.ts). The
 * last ones are kept, since the tail of a large shard takes far longer to read than one record.
 *
 *   invariants   a reader that is kept has the state vector of its shard's row
 */
import { DamageError } from '../../engine/cold/block-reads.js'
import { NO_FLOOR } from '../../engine/garbage/floor.js'
import { eachOfTail, type OpenedShard, type StoredShardReads } from './stored-shards.js'
import { SnapshotReader } from '../../engine/cold/snapshot-reader.js'
import type { SpillingContext } from './spilling-context.js'
import { heapOfFloor } from '../../engine/cold/heap-bytes.js'
import { inTurns } from '../../engine/steps.js'
import { sameVector } from '../../engine/base/state-vector.js'

/** Of the memory budget. The reader that was used last stays, whatever its size. */
const BUDGET_SHARE = 1 / 8
/** A reader without its tail, and each block in its directory. */
const READER_BYTES = 2048
const LISTED_BLOCK_BYTES = 80

/** To compact a stored byte takes about as long as to read so many bytes into a reader. */
const COMPACTION_COST = 4

interface KeptReader {
  readonly opening: Promise<SnapshotReader>
  reader?: SnapshotReader
  bytes: number
}

export class Readers {
  bytes = 0
  readonly #context: SpillingContext
  readonly #stored: StoredShardReads
  /** The one that was not used for longest is the first. */
  readonly #kept = new Map<number, KeptReader>()

  /** By shard, what its tail has taken in readers since its last compaction. */
  readonly #tailBytesRead = new Map<number, number>()
  readonly #onCostlyTail: (shard: number) => void

  /** @param onCostlyTail reading the tail again and again has cost as much as a compaction would */
  constructor (
    context: SpillingContext,
    stored: StoredShardReads,
    onCostlyTail: (shard: number) => void
  ) {
    this.#onCostlyTail = onCostlyTail
    this.#context = context
    this.#stored = stored
  }

  /** @throws DamageError, StoreError, UpdateRefusedError */
  of (shard: number): Promise<SnapshotReader> {
    const kept: KeptReader = this.#kept.get(shard) ?? {
      bytes: 0,
      opening: this.#stored.open(shard, opened => this.#read(shard, opened, kept)).catch(
        (error: unknown) => {
          if (this.#kept.get(shard) === kept) this.forget(shard)
          throw error
        }
      )
    }
    this.#kept.delete(shard)
    this.#kept.set(shard, kept)
    return kept.opening
  }

  async #read (shard: number, opened: OpenedShard, kept: KeptReader): Promise<SnapshotReader> {
    const reader = await SnapshotReader.open(opened.source)
    const steps = eachOfTail(opened, delta => reader.append(delta), () => {
      if (this.#kept.get(shard) !== kept) return
      if (!sameVector(reader.stateVector, this.#context.table.rows.get(shard).stateVector)) {
        throw new DamageError(`some writes to shard ${shard} are missing from the store`)
      }
      const { checksums = [], floor = NO_FLOOR, blockBytes = 0 } = opened.source.snapshot ?? {}
      kept.reader = reader
      this.bytes += kept.bytes = READER_BYTES + reader.bytes + heapOfFloor(floor) +
        (checksums.length === 1 ? blockBytes : checksums.length * LISTED_BLOCK_BYTES)
    })
    await inTurns(steps, this.#context, { inTurn: opened.source.inTurn })
    this.#countTail(shard, reader.bytes)
    return reader
  }

  #countTail (shard: number, bytes: number): void {
    const { persister, limits } = this.#context
    const read = bytes + (this.#tailBytesRead.get(shard) ?? 0)
    const isCostly = read > persister.bytesOf(shard) * COMPACTION_COST
    // A short tail costs no more than the block that the same read needs.
    if (isCostly || bytes < limits.maxBlockBytes) this.#tailBytesRead.delete(shard)
    else this.#tailBytesRead.set(shard, read)
    if (isCostly && bytes >= limits.maxBlockBytes) this.#onCostlyTail(shard)
  }

  /** Whether it has heard of every delta of the shard. */
  isCurrent (shard: number, reader: SnapshotReader): boolean {
    return this.#kept.get(shard)?.reader === reader
  }

  appended (shard: number, delta: Uint8Array): void {
    const kept = this.#kept.get(shard)
    if (kept?.reader === undefined) return
    const before = kept.reader.bytes
    kept.reader.append(delta)
    kept.bytes += kept.reader.bytes - before
    this.bytes += kept.reader.bytes - before
  }

  forget (shard: number): void {
    this.bytes -= this.#kept.get(shard)?.bytes ?? 0
    this.#kept.delete(shard)
  }

  /** No visit of the shard waits any more. A small reader that stayed would be old garbage soon. */
  release (shard: number): void {
    const { persister, limits } = this.#context
    if (persister.bytesOf(shard) <= limits.maxBlockBytes) this.forget(shard)
  }

  trim (isInUse: (shard: number) => boolean): void {
    const mostBytes = this.#context.budget.bytes * BUDGET_SHARE
    let left = this.#kept.size
    for (const shard of this.#kept.keys()) {
      if (this.bytes <= mostBytes || --left === 0) return
      if (!isInUse(shard)) this.forget(shard)
    }
  }
}
