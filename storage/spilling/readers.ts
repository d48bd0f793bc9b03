/**
 * The readers of cold shards, each with its tail in memory (engine/cold/snapshot-reader.ts). The
 * last ones are kept, since the tail of a large shard takes far longer to read than one page.
 * Single records of a large shard are read without its tail (key-readers.ts).
 *
 *   invariants   a reader that is kept has the state vector of its shard's row
 */
import { DamageError } from '../../engine/cold/block-reads.js'
import type { ExcerptSource } from '../../engine/cold/excerpt.js'
import { KeyReaders, type Selected } from './key-readers.js'
import { eachOfTail, type OpenedShard, type StoredShardReads } from './stored-shards.js'
import { SnapshotReader } from '../../engine/cold/snapshot-reader.js'
import type { SpillingContext } from './spilling-context.js'
import { heapOfSnapshot } from '../../engine/cold/heap-bytes.js'
import { inTurns } from '../../engine/steps.js'
import { sameVector } from '../../engine/base/state-vector.js'

/** Of the memory budget. The reader that was used last stays, whatever its size. */
const BUDGET_SHARE = 1 / 8

/** To compact a stored byte takes about as long as to read so many bytes into a reader. */
const COMPACTION_COST = 4

interface KeptReader {
  readonly opening: Promise<SnapshotReader>
  reader?: SnapshotReader
  bytes: number
}

export class Readers {
  #bytes = 0
  readonly #keyReaders: KeyReaders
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
    this.#keyReaders = new KeyReaders(context, stored)
  }

  get bytes (): number {
    return this.#bytes + this.#keyReaders.bytes
  }

  /** As KeyReaders.select. */
  async selectKeys (shard: number, keys: readonly string[]): Promise<Selected | null> {
    if (!this.#isSmall(shard) && this.#kept.get(shard)?.reader === undefined) {
      return await this.#keyReaders.select(shard, keys)
    }
    const reader = await this.of(shard)
    const selection = await reader.selectKeys(keys)
    return selection && { reader, selection }
  }

  /** Whether one call of the store gives all of the shard. */
  #isSmall (shard: number): boolean {
    const { persister, limits } = this.#context
    return persister.bytesOf(shard) <= limits.maxBlockBytes
  }

  /** @throws DamageError, StoreError, UpdateRefusedError */
  of (shard: number): Promise<SnapshotReader> {
    const kept: KeptReader = this.#kept.get(shard) ?? {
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

  async #read (shard: number, opened: OpenedShard, kept: KeptReader): Promise<SnapshotReader> {
    const reader = await SnapshotReader.open(opened.source)
    const steps = eachOfTail(opened, delta => reader.append(delta), () => {
      if (this.#kept.get(shard) !== kept) return
      if (!sameVector(reader.stateVector, this.#context.table.rows.get(shard).stateVector)) {
        throw new DamageError(`some writes to shard ${shard} are missing from the store`)
      }
      kept.reader = reader
      this.#bytes += kept.bytes = reader.bytes + heapOfSnapshot(opened.source.snapshot)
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
  isCurrent (shard: number, reader: ExcerptSource): boolean {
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

  /** No visit of the shard waits any more. A small reader that stayed would be old garbage soon. */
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
