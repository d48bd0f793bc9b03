/** All that the parts of spilling share. */
import type { MemoryAccount } from '../budget/account.js'
import type { ColdReadScheduler } from './cold-turns.js'
import type { ColdReads } from '../cold-reads.js'
import type { CompactionScheduler } from '../folds.js'
import type { MemoryBudget } from '../budget/memory-budget.js'
import type { Shard } from '../../engine/shard.js'
import type { ShardSetContext } from '../shard-set-context.js'
import type { ShardTable } from '../residency/shard-table.js'
import type { Store } from '../store.js'
import type { SlicerPorts } from '../../engine/turns.js'
import type { EngineEvent } from '../../engine/events.js'

export interface SpillingOptions {
  readonly store: Pick<Store, 'readBlock' | 'shards'>
  readonly cold: ColdReads
  readonly budget: MemoryBudget
  readonly ports: SlicerPorts
  /** Same as timing.shardIdleMs. */
  readonly idleMs: number
}

export interface SpillingContext extends SpillingOptions, Omit<ShardSetContext, 'store'> {
  readonly table: ShardTable
  readonly compactions: CompactionScheduler
  readonly account: MemoryAccount
  readonly turns: ColdReadScheduler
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
