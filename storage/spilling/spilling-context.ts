/** All that the parts of spilling share. */
import type { Account } from '../budget/account.js'
import type { ColdTurns } from './cold-turns.js'
import type { ColdReads } from '../cold-reads.js'
import type { Folds } from '../folds.js'
import type { MemoryBudget } from '../budget/memory-budget.js'
import type { Shard } from '../../engine/shard.js'
import type { ShardSetContext } from '../shard-set-context.js'
import type { ShardTable } from '../residency/shard-table.js'
import type { Store } from '../store.js'
import type { TurnPorts } from '../../engine/turns.js'
import type { EngineEvent } from '../../engine/events.js'

export interface SpillingOptions {
  readonly store: Pick<Store, 'readBlock' | 'shards'>
  readonly cold: ColdReads
  readonly budget: MemoryBudget
  readonly ports: TurnPorts
  /** As timing.shardIdleMs. */
  readonly idleMs: number
}

export interface SpillingContext extends SpillingOptions, Omit<ShardSetContext, 'store'> {
  readonly table: ShardTable
  readonly folds: Folds
  readonly account: Account
  readonly turns: ColdTurns
  /** Whether the node has joined, and has not closed: only then anything is stored. */
  readonly isRunning: () => boolean
  readonly onFailed: (error: unknown) => void
}

/** An empty shard. It reports nothing before `isFilled`: its entries have been here before. */
export interface EmptyShard {
  readonly found: Shard
  isFilled: boolean
}

/** A shard that tells no event before it is filled. */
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
