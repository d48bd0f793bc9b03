/**
 * A cold shard as its store has it, and the end of its tail that is not stored yet. So no read
 * waits for a commit, and reads go on while the disk is full.
 *
 *   invariants   only a cold fold replaces the snapshot of a cold shard, and reads wait for that
 *                one commit. A delta may be given twice, and none is left out
 */
import { DamageError, type BlockSource } from '../../engine/cold/block-reads.js'
import { blobsIn, type PackedBlobs, type StoredTail, type TailFilter } from '../cold-reads.js'
import type { SpillingContext } from './spilling-context.js'
import { eachInSteps, type Steps } from '../../engine/steps.js'
import { decodeSnapshot } from '../../engine/blocks/snapshot.js'

export interface OpenedShard {
  readonly source: BlockSource
  readonly deltas: PackedBlobs
  /** The deltas behind them. It grows while the shard is open. */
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
    return this.#withTail(
      shard,
      undefined,
      (tail, later) => work({ source: this.#sourceOf(shard, tail), deltas: tail.deltas, later })
    )
  }

  /** As `open`, but stored deltas without any of the keys may be left out. */
  openDeltas<T> (
    shard: number,
    keys: readonly string[],
    work: (opened: Omit<OpenedShard, 'source'>) => Promise<T>
  ): Promise<T> {
    const filter = { keys, needsSnapshot: false }
    return this.#withTail(shard, filter, ({ deltas }, later) => work({ deltas, later }))
  }

  /** @throws DamageError, StoreError */
  blocksOf (shard: number): Promise<BlockSource> {
    const filter = { keys: [], needsSnapshot: true }
    return this.#withTail(shard, filter, tail => Promise.resolve(this.#sourceOf(shard, tail)))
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

  async #withTail<T> (
    shard: number,
    filter: TailFilter | undefined,
    work: (tail: StoredTail, later: readonly Uint8Array[]) => Promise<T>
  ): Promise<T> {
    const { cold, persister } = this.#context
    while (persister.isReplacing(shard)) await persister.synced()
    const later = persister.unstoredDeltas(shard)
    this.#open.set(shard, [...this.#open.get(shard) ?? [], later])
    try {
      const tail = await cold.tail(shard, filter)
      if (tail === undefined) throw new DamageError(`shard ${shard} is damaged on disk`)
      return await work(tail, later)
    } finally {
      const left = this.#open.get(shard)?.filter(each => each !== later) ?? []
      if (left.length > 0) this.#open.set(shard, left)
      else this.#open.delete(shard)
    }
  }
}

/** About what an entry takes in a delta. A small delta takes as long as several entries. */
const ITEM_BYTES = 64
const ITEMS_PER_DELTA = 4

/** Goes through a tail. `end` is called in the step of the last delta: none can come between. */
export function* eachOfTail<T> (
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
  // Those that come during these steps are taken at once, or writers could keep it from ending.
  const before = [...later]
  yield* eachInSteps(before, limits, take, weightOf)
  later.slice(before.length).forEach(take)
  return end()
}
