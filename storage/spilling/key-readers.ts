/**
 * Reads records of cold shards by their keys (engine/cold/key-reader.ts). The store finds the few
 * deltas that have them, so the rest of the delta log is not read.
 *
 *   invariants   the records of a shard's latest selection have heard of each of its deltas
 */
import type { ExcerptSource, Selection } from '../../engine/cold/excerpt.js'
import { heapOfSnapshot } from '../../engine/cold/heap-bytes.js'
import { KeyReader, KeyRecords } from '../../engine/cold/key-reader.js'
import { inTurns } from '../../engine/steps.js'
import type { SpillingContext } from './spilling-context.js'
import { eachOfTail, type StoredShardReads } from './stored-shards.js'

export interface Selected {
  readonly reader: ExcerptSource
  readonly selection: Selection
}

interface KeptReader {
  readonly opening: Promise<KeyReader>
  bytes: number
  latest?: KeyRecords | undefined
}

export class KeyReaders {
  bytes = 0
  /** The one that was not used for longest is the first. */
  readonly #kept = new Map<number, KeptReader>()

  constructor (
    private readonly context: SpillingContext,
    private readonly stored: StoredShardReads
  ) {}

  /** In the order in which they should go. */
  get shards (): Iterable<number> {
    return this.#kept.keys()
  }

  /**
   * One at a time for each shard.
   * @returns null where the records are too many or too large for an excerpt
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
        const steps = eachOfTail({ source, ...deltas }, delta => records.append(delta), () => {
          kept.latest = records
        })
        await inTurns(steps, this.context, { inTurn: source.inTurn })
      })
    ])
    const selection = stored && records.select(stored)
    return selection && { reader: records, selection }
  }

  #of (shard: number): KeptReader {
    const open = async (): Promise<KeyReader> => {
      const reader = await KeyReader.open(await this.stored.blocksOf(shard))
      if (this.#kept.get(shard) === kept) {
        this.bytes += kept.bytes = reader.bytes + heapOfSnapshot(reader.source.snapshot)
      }
      return reader
    }
    const kept: KeptReader = this.#kept.get(shard) ?? {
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

  isCurrent (shard: number, reader: ExcerptSource): boolean {
    return this.#kept.get(shard)?.latest === reader
  }

  appended (shard: number, delta: Uint8Array): void {
    this.#kept.get(shard)?.latest?.append(delta)
  }

  /** No visit of the shard waits any more. */
  release (shard: number): void {
    const kept = this.#kept.get(shard)
    if (kept !== undefined) kept.latest = undefined
  }

  forget (shard: number): void {
    this.bytes -= this.#kept.get(shard)?.bytes ?? 0
    this.#kept.delete(shard)
  }
}
