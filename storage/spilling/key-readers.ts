/**
 * Reads records of cold shards by key (engine/cold/key-reader.ts). The store finds the few deltas
 * that have these keys, so the rest of the delta log is not read.
 *
 * Invariant: the records of a shard's latest selection include the effect of all its deltas.
 */
import type { PartialShardSource, Selection } from '../../engine/cold/excerpt.js'
import { heapOfSnapshot } from '../../engine/cold/heap-bytes.js'
import { KeyReader, KeyRecords } from '../../engine/cold/key-reader.js'
import { runInSlices } from '../../engine/steps.js'
import type { SpillingContext } from './spilling-context.js'
import { eachOfDeltaLog, type StoredShardReads } from './stored-shards.js'

export interface Selected {
  readonly reader: PartialShardSource
  readonly selection: Selection
}

interface CachedKeyReader {
  readonly opening: Promise<KeyReader>
  bytes: number
  latest?: KeyRecords | undefined
}

export class KeyReaders {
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
    const records = new KeyRecords(source, keys, () => this.context.table.stateVector(shard))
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
