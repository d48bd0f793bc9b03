/**
 * The deltas, snapshots and cursors that wait to be stored, by shard. Blobs that a later one would
 * overwrite are discarded.
 *
 *   drop      discards everything queued for the shard
 *   snapshot  discards the shard's queued deltas, and its older snapshot with its blocks
 *   block     waits for the next snapshot; index 0 discards the other blocks that wait
 *   delta     goes after everything queued for the shard
 *   cursor    replaces the one of the same shard and consumer group
 *
 * In a StoreBatch, a snapshot also replaces the deltas of its own batch. So deltas that came after
 * a queued snapshot go into a later batch. Cursors come last, so that a cursor is never stored
 * before the data it has seen.
 */

import { LazyMap } from '../../engine/lazy-collections.js'
import type { Limits } from '../../engine/limits.js'
import type { StoreBatch } from '../store.js'

type CommitLimits = Pick<Limits, 'maxCommitBytes' | 'maxCommitBlobs'>

const NOTHING = new Uint8Array(0)

type Mutable<Items extends readonly unknown[]> = Array<Items[number]>

type PendingBlock = StoreBatch['blocks'][number]

interface ShardQueue {
  drop: boolean
  /** The last blocks of the queued snapshot. The store already has the others. */
  blocks: PendingBlock[]
  /** The blocks of a snapshot that is still to come. */
  nextBlocks: PendingBlock[]
  snapshot: Uint8Array | undefined
  /** The deltas after the snapshot, if there is one. */
  deltas: Uint8Array[]
  /** Null deletes the cursor. */
  readonly cursors: LazyMap<string, Uint8Array | null>
}

export class PendingWrites {
  /**
   * Rebuilds a queue from the batches of an earlier toBatches() that were not stored, for a retry.
   */
  static fromBatches (batches: readonly StoreBatch[]): PendingWrites {
    const unstored = new PendingWrites()
    for (const { drops, deltas, blocks, snapshots, cursors } of batches) {
      for (const shard of drops) unstored.drop(shard)
      for (const { shard, delta } of deltas) unstored.delta(shard, delta)
      for (const block of blocks) unstored.block(block)
      for (const { shard, snapshot } of snapshots) unstored.snapshot(shard, snapshot)
      for (const { shard, consumerGroup, cursor } of cursors) {
        unstored.cursor(shard, consumerGroup, cursor)
      }
    }
    return unstored
  }

  readonly #shards = new Map<number, ShardQueue>()
  #bytes = 0
  /** The total size of all blocks that compactions have added. */
  blockBytes = 0

  get bytes (): number {
    return this.#bytes
  }

  get isEmpty (): boolean {
    return this.#shards.size === 0
  }

  delta (shard: number, delta: Uint8Array): void {
    this.#queue(shard).deltas.push(delta)
    this.#bytes += delta.length
  }

  block (given: PendingBlock): void {
    const { nextBlocks } = this.#queue(given.shard)
    if (given.index === 0) this.#bytes -= sizeOfBlocks(nextBlocks.splice(0))
    nextBlocks.push(given)
    this.blockBytes += given.block.length
    this.#bytes += given.block.length
  }

  snapshot (shard: number, snapshot: Uint8Array): void {
    const queue = this.#queue(shard)
    this.#bytes += snapshot.length - (queue.snapshot?.length ?? 0) - sizeOf(queue.deltas)
    this.#bytes -= sizeOfBlocks(queue.blocks)
    queue.blocks = queue.nextBlocks.splice(0)
    queue.snapshot = snapshot
    queue.deltas = []
  }

  cursor (shard: number, consumerGroup: string, cursor: Uint8Array | null): void {
    const { cursors } = this.#queue(shard)
    this.#bytes += (cursor?.length ?? 0) - (cursors.get(consumerGroup)?.length ?? 0)
    cursors.set(consumerGroup, cursor)
  }

  drop (shard: number): void {
    const queue = this.#queue(shard)
    this.#bytes -= (queue.snapshot?.length ?? 0) + sizeOf(queue.deltas) +
      sizeOf(queue.cursors.values())
    this.#bytes -= sizeOfBlocks(queue.blocks.splice(0)) + sizeOfBlocks(queue.nextBlocks.splice(0))
    queue.drop = true
    queue.snapshot = undefined
    queue.deltas = []
    queue.cursors.clear()
  }

  deltasOf (shard: number): readonly Uint8Array[] {
    return this.#shards.get(shard)?.deltas ?? []
  }

  /** Whether a snapshot or a drop of the shard is queued. */
  replaces (shard: number): boolean {
    const queue = this.#shards.get(shard)
    return queue !== undefined && (queue.drop || queue.snapshot !== undefined)
  }

  /** Appends the changes of a later queue. `later` must not be used afterwards. */
  append (later: PendingWrites): void {
    for (const [shard, { drop, blocks, snapshot, nextBlocks, deltas, cursors }] of later.#shards) {
      if (drop) this.drop(shard)
      for (const block of blocks) this.block(block)
      if (snapshot !== undefined) this.snapshot(shard, snapshot)
      for (const block of nextBlocks) this.block(block)
      for (const delta of deltas) this.delta(shard, delta)
      for (const [consumerGroup, cursor] of cursors) this.cursor(shard, consumerGroup, cursor)
    }
  }

  /**
   * Returns the whole queue as batches that must be stored in order. A blob larger than
   * limits.maxCommitBytes gets a batch of its own.
   */
  toBatches (limits: CommitLimits): StoreBatch[] {
    if (this.isEmpty) return []
    const batches = new Batches(limits)
    const queues = [...this.#shards]
    for (const [shard, { drop }] of queues) if (drop) batches.last.drops.push(shard)
    for (const [shard, { blocks, snapshot, deltas }] of queues) {
      batches.addBlocks(blocks)
      if (snapshot !== undefined) batches.batchFor(snapshot).snapshots.push({ shard, snapshot })
      else batches.addDeltas(shard, deltas)
    }
    const behind = queues.filter(([, { snapshot, deltas, nextBlocks }]) =>
      snapshot !== undefined && deltas.length + nextBlocks.length > 0
    )
    if (behind.length > 0) batches.begin()
    for (const [shard, { deltas }] of behind) batches.addDeltas(shard, deltas)
    for (const [shard, { cursors }] of queues) {
      for (const [consumerGroup, cursor] of cursors) {
        batches.batchFor(cursor).cursors.push({ shard, consumerGroup, cursor })
      }
    }
    for (const [, { nextBlocks }] of queues) batches.addBlocks(nextBlocks)
    return batches.all
  }

  #queue (shard: number): ShardQueue {
    let queue = this.#shards.get(shard)
    if (queue === undefined) {
      this.#shards.set(
        shard,
        queue = {
          drop: false,
          blocks: [],
          nextBlocks: [],
          snapshot: undefined,
          deltas: [],
          cursors: new LazyMap()
        }
      )
    }
    return queue
  }
}

type MutableBatch = { readonly [Part in keyof StoreBatch]: Mutable<StoreBatch[Part]> }

/** Fills batches up to the commit limits. */
class Batches {
  readonly all: MutableBatch[] = []
  readonly #limits: CommitLimits
  #bytes = 0
  #blobs = 0
  last = this.begin()

  constructor (limits: CommitLimits) {
    this.#limits = limits
  }

  begin (): MutableBatch {
    this.last = { drops: [], deltas: [], blocks: [], snapshots: [], cursors: [] }
    this.all.push(this.last)
    this.#bytes = 0
    this.#blobs = 0
    return this.last
  }

  /**
   * The deltas of one shard are separated only if they exceed a batch. One delta may be a
   * consequence of the previous one, and after a restart between the two it would never be written.
   */
  addDeltas (shard: number, deltas: readonly Uint8Array[]): void {
    this.#makeSpace(sizeOf(deltas), 0)
    for (const delta of deltas) this.#take(delta, 0).deltas.push({ shard, delta })
  }

  addBlocks (blocks: readonly PendingBlock[]): void {
    for (const given of blocks) this.#take(given.block, 0).blocks.push(given)
  }

  /** The last batch, or a new one if this blob would make it too large. */
  batchFor (blob: Uint8Array | null): MutableBatch {
    return this.#take(blob ?? NOTHING, 1)
  }

  #take ({ length }: Uint8Array, blobs: number): MutableBatch {
    this.#makeSpace(length, blobs)
    this.#bytes += length
    this.#blobs += blobs
    return this.last
  }

  #makeSpace (bytes: number, blobs: number): void {
    const { maxCommitBytes, maxCommitBlobs } = this.#limits
    const fits = this.#bytes + bytes <= maxCommitBytes && this.#blobs + blobs <= maxCommitBlobs
    if (!fits && this.#bytes + this.#blobs > 0) this.begin()
  }
}

function sizeOf (blobs: Iterable<Uint8Array | null>): number {
  let bytes = 0
  for (const blob of blobs) bytes += blob?.length ?? 0
  return bytes
}

function sizeOfBlocks (blocks: readonly PendingBlock[]): number {
  return sizeOf(blocks.map(({ block }) => block))
}
