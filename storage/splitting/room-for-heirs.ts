/**
 * Checks whether parents and their child shards fit into the memory budget together (SPEC R61). The
 * size of a cold parent is only an estimate, so each stage of a change counts differently.
 */
import { heapOfStored } from '../../engine/cold/heap-bytes.js'
import { UnavailableError } from '../../engine/errors.js'
import { onlyIfResident } from '../residency/residency.js'
import type { MaterializationStage } from '../residency/shard-access.js'
import type { ColdShards } from '../spilling/cold-shards.js'

/** The parents, their child shards, and the children's blocks. */
const COPIES = 3
/** A parent counts as at least this share of its measured size, or it could exhaust the heap. */
const MIN_MEASURED_SHARE = 1 / 2

/**
 * The memory that these parents and their child shards need together. An unmaterialized shard
 * counts as its sources.
 *
 * Once the change is made, a resident parent counts as the estimate with which it may have passed
 * the check while it was cold. Once materializing has begun, the parent's growth does not stop it.
 * In both cases it still counts as at least MIN_MEASURED_SHARE of its size.
 */
export function bytesWithChildren (
  cold: ColdShards,
  parents: readonly number[],
  stage: MaterializationStage
): number {
  const { table, account, persister } = cold.context
  // The check before a change calls this for every shard without yielding, so it must be fast.
  const places = table.lineage.parents.size === 0 ? parents : new Set(
    parents.flatMap(it => [it, ...table.lineage.sourcesOf(it).map(([source]) => source)])
  )
  const bytes = [...places].map(it => {
    if (table.isSpilled(it)) return cold.guessedBytes(it)
    const found = onlyIfResident(table.at(it))
    const exact = account.bytesOf(it)
    if (stage === 'asked' || found === undefined) return exact
    const guess = stage === 'due' ? heapOfStored(found.liveEntries, persister.bytesOf(it)) : 0
    return Math.max(exact * MIN_MEASURED_SHARE, Math.min(exact, guess))
  })
  return Math.ceil(bytes.reduce((sum, some) => sum + some, 0) * COPIES)
}

/** Returns the needed bytes if they exceed the budget, and otherwise undefined. */
export function bytesOverBudget (
  cold: ColdShards,
  parents: readonly number[],
  stage: MaterializationStage = 'due'
) {
  const [needed, { budget, limits }] = [bytesWithChildren(cold, parents, stage), cold.context]
  return needed > Math.max(budget.bytes, limits.minSplitRoomBytes) ? needed : undefined
}

/**
 * @throws UnavailableError if these parents and their child shards do not fit into the budget.
 *   Unless the stage is `asked`, cold parents are then compacted, and the sweep tries again
 */
export function assertCapacityForChildren (
  cold: ColdShards,
  parents: readonly number[],
  stage: MaterializationStage
): void {
  const [needed, { budget, table }] = [bytesOverBudget(cold, parents, stage), cold.context]
  if (needed === undefined) return
  // The estimate of a cold parent includes overwritten and deleted values. It may fit without them.
  const spilled = stage === 'asked' ? [] : parents.filter(it => table.isSpilled(it))
  for (const parent of spilled) cold.tasks.compactOnce(parent)
  throw new UnavailableError(
    `shard ${parents.join(' and ')} and the new shards need ${needed} bytes of memory, but ` +
      `the budget is ${budget.bytes}. Raise memoryBudgetBytes and the heap size`
  )
}
