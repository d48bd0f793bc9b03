/** The context that all parts of spilling share, including the scheduler for their reads. */
import { Semaphore } from '../../engine/async/concurrency.js'
import type { EngineEvent } from '../../engine/events.js'
import type { Shard } from '../../engine/shard.js'
import type { SlicerPorts, TimeSlicer } from '../../engine/time-slices.js'
import type { CompactionScheduler } from '../compaction.js'
import type { ColdReadOptions, RecordsNeeded, ShardCallback } from '../residency.js'
import type { ShardSetContext } from '../shard-set-context.js'
import type { ShardTable } from '../shard-table.js'
import type { ColdReads, Store } from '../store.js'
import type { MemoryAccount, MemoryBudget } from './memory-budget.js'

export interface SpillingOptions {
  readonly store: Pick<Store, 'readBlock' | 'shards'>
  readonly cold: ColdReads
  readonly budget: MemoryBudget
  readonly ports: SlicerPorts
  /** Same as timing.shardIdleMs. */
  readonly idleMs: number
}

/** See ShardSet.withShard. */
export type WithShard = <T>(
  shard: number,
  need: RecordsNeeded,
  work: ShardCallback<T>,
  terms?: ColdReadOptions<T>
) => T | Promise<T>

export interface SpillingContext extends SpillingOptions, Omit<ShardSetContext, 'store'> {
  readonly table: ShardTable
  readonly withShard: WithShard
  readonly compactions: CompactionScheduler
  readonly account: MemoryAccount
  readonly scheduler: ColdReadScheduler
  /** Whether the node has joined and not closed. Nothing is stored at other times. */
  readonly isRunning: () => boolean
  readonly onFailed: (error: unknown) => void
}

/** A shard being loaded. It emits no events before `isFilled`, because its entries are not new. */
export interface EmptyShard {
  readonly found: Shard
  isFilled: boolean
}

export function emptyShard (
  context: { readonly onEvent: (event: EngineEvent) => void },
  begin: (onEvent: (event: EngineEvent) => void) => Shard
): EmptyShard {
  const onEvent = (event: EngineEvent): void => {
    if (empty.isFilled) context.onEvent(event)
  }
  const empty: EmptyShard = { found: begin(onEvent), isFilled: false }
  return empty
}

/*
 * Schedules the steps of cold reads on the event loop (SPEC B6). Dozens of reads run at once, and
 * they share one slot in the priority queue. Otherwise each step of a commit, a status or a repair
 * would wait behind all of them.
 *
 * A shard that a peer or a fetch waits for gets a slot of its own, because a recovery is a long
 * sequence of such reads.
 */

export class ColdReadScheduler {
  readonly #slicer: TimeSlicer
  readonly #sharedSlot = new Semaphore(1)
  /** By shard, the number of prioritized operations. */
  readonly #prioritized = new Map<number, number>()

  constructor (slicer: TimeSlicer) {
    this.#slicer = slicer
  }

  /**
   * @returns a function that runs one step of a read of the shard, like TimeSlicer.runWithPriority
   */
  of (shard: number): TimeSlicer['runWithPriority'] {
    return step =>
      this.#prioritized.has(shard)
        ? this.#slicer.runWithPriority(step)
        : this.#sharedSlot.run(() => this.#slicer.runWithPriority(step))
  }

  /** Gives every read of the shard its own slot during `work`, which may wait for any of them. */
  async withPriority<T> (shard: number, work: () => Promise<T>): Promise<T> {
    this.#prioritized.set(shard, (this.#prioritized.get(shard) ?? 0) + 1)
    try {
      return await work()
    } finally {
      const left = (this.#prioritized.get(shard) ?? 0) - 1
      if (left > 0) this.#prioritized.set(shard, left)
      else this.#prioritized.delete(shard)
    }
  }
}
