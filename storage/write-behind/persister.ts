/**
 * Write-behind: takes deltas, snapshots and cursors of a cache, leaves out what a later one
 * overwrites (unstored.ts), and commits them in the background (commit-loop.ts).
 *
 *   delta, block, snapshot, cursor, drop --> Unstored --> commits --> Store
 *                 |
 *                 +--> DeltaLogSizes: when does a shard's next snapshot pay?
 *
 * Per shard, things are stored in the order they were handed in. A delta or cursor that a later
 * snapshot, cursor or drop makes unnecessary before its commit is never written.
 *
 * Bytes handed in are kept as they are, not copied: the caller does not change them any more. The
 * caller also opened the store, and closes it after close().
 *
 * A store that ends with its process is never read back. It is given nothing, and so no fold is
 * ever worth it.
 */

import type { StoredShard } from '../store.js'
import { CommitLoop, type CommitLoopOptions } from './commit-loop.js'
import { DeltaLogSizes } from './tail-sizes.js'
import type { PendingWrites } from './unstored.js'
import { UPDATE_FORM } from '../../engine/log/update.js'
import { isCurrentSnapshot } from '../../engine/blocks/snapshot.js'

export type { PersisterEvent } from './commit-loop.js'

export class Persister extends CommitLoop {
  readonly tails: DeltaLogSizes
  readonly isReadBack: boolean

  constructor (options: CommitLoopOptions & { readonly isReadBack?: boolean }) {
    super(options)
    this.tails = new DeltaLogSizes(options.limits)
    this.isReadBack = options.isReadBack ?? true
  }

  protected override enqueue (change: (next: PendingWrites) => void): void {
    super.enqueue(this.isReadBack ? change : () => {})
  }

  /** Records the sizes of a shard's stored blobs, as read at startup. */
  restored (stored: StoredShard): void {
    this.tails.drop(stored.shard)
    stored.blocks.forEach(({ length }, index) => this.tails.block(stored.shard, index, length))
    if (stored.snapshot !== null) this.tails.snapshot(stored.shard, stored.snapshot.length)
    if (stored.snapshot !== null && !isCurrentSnapshot(stored.snapshot)) {
      this.tails.needsCompaction(stored.shard)
    }
    for (const delta of stored.deltas) this.#noteDelta(stored.shard, delta)
  }

  delta (shard: number, delta: Uint8Array): void {
    this.enqueue(unstored => unstored.delta(shard, delta))
    if (this.isReadBack) this.#noteDelta(shard, delta)
  }

  #noteDelta (shard: number, delta: Uint8Array): void {
    this.tails.delta(shard, delta.length)
    if (delta[0] !== UPDATE_FORM) this.tails.needsCompaction(shard)
  }

  /** The last deltas of a shard, which the store may still lack. */
  unstoredDeltas (shard: number): Uint8Array[] {
    return this.unstored.flatMap(queue => queue.deltasOf(shard))
  }

  /** Whether the store may lack any change of a shard. */
  hasUnstored (shard: number): boolean {
    return this.unstored.some(queue => queue.replaces(shard) || queue.deltasOf(shard).length > 0)
  }

  /** Whether the store may lack the last snapshot of a shard, or its drop. */
  isReplacing (shard: number): boolean {
    return this.unstored.some(queue => queue.replaces(shard))
  }

  /** Queues a block for the shard's next snapshot. Indexes count from 0 for each snapshot. */
  block (shard: number, index: number, block: Uint8Array): void {
    this.enqueue(unstored => unstored.block({ shard, index, block }))
    this.tails.block(shard, index, block.length)
  }

  snapshot (shard: number, snapshot: Uint8Array): void {
    this.enqueue(unstored => unstored.snapshot(shard, snapshot))
    this.tails.snapshot(shard, snapshot.length)
  }

  cursor (shard: number, consumerGroup: string, cursor: Uint8Array | null): void {
    this.enqueue(unstored => unstored.cursor(shard, consumerGroup, cursor))
  }

  drop (shard: number): void {
    this.enqueue(unstored => unstored.drop(shard))
    this.tails.drop(shard)
  }

  /** The shards that are cheap to compact together with this one. */
  neighboursToCompact (shard: number): number[] {
    return this.tails.neighboursToCompact(shard)
  }

  /** See DeltaLogSizes.bytesOf. */
  bytesOf (shard: number): number {
    return this.tails.bytesOf(shard)
  }

  /** See DeltaLogSizes.mayGrow. */
  mayGrow (shard: number): boolean {
    return this.tails.mayGrow(shard)
  }

  /** Whether the shard's stored and queued deltas are worth compacting into a new snapshot. */
  wantsSnapshot (shard: number): boolean {
    return this.tails.wantsSnapshot(shard)
  }
}
