/**
 * Opens a cold shard as the store has it, plus the deltas that are not committed yet. So a read
 * does not wait for a commit, and reads continue while the disk is full.
 *
 * Invariants:
 * - Only a cold compaction replaces the snapshot of a cold shard. Reads wait for that one commit.
 * - A delta may be returned twice, but none is left out.
 */
import { DamageError, type BlockSource } from '../../engine/cold/block-reads.js'
import { blobsIn, type PackedBlobs, type StoredTail, type DeltaLogFilter } from '../cold-reads.js'
import type { SpillingContext } from './spilling-context.js'
import { eachInSteps, type Steps } from '../../engine/steps.js'
import { decodeSnapshot } from '../../engine/blocks/snapshot.js'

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
      (deltaLog, later) => work({ source: this.#sourceOf(shard, deltaLog), deltas: deltaLog.deltas, later })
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
    return this.#withDeltaLog(shard, filter, deltaLog => Promise.resolve(this.#sourceOf(shard, deltaLog)))
  }

  #sourceOf (shard: number, { snapshot, onlyBlock }: StoredTail): BlockSource {
    const { store, limits, turns } = this.#context
    return {
      limits,
      snapshot: snapshot && decodeSnapshot(snapshot, limits),
      read: async index => onlyBlock ?? await store.readBlock(shard, index),
      inTurn: turns.of(shard)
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
