/**
 * Whether the memory budget has room for parents beside their heirs (SPEC R61). A cold parent has
 * only a guess for its weight, so each stage of a change counts in a way of its own.
 */
import { heapOfStored } from '../../engine/cold/heap-bytes.js'
import { UnavailableError } from '../../engine/errors.js'
import { onlyIfResident } from '../residency/residency.js'
import type { BirthStage } from '../residency/shard-access.js'
import type { ColdShards } from '../spilling/cold-shards.js'

/** The parents, their heirs, and the blocks of these. */
const COPIES = 3
/** Of its weight, a parent counts with so much at least: a heavier one would exhaust the heap. */
const LEAST_SHARE = 1 / 2

/**
 * The memory that these parents and their heirs need together. An unborn one is its sources.
 * Once the change is made, a resident parent weighs as the guess by which it may have passed while
 * it was cold. Its growth does not stop heirs that are begun. Both hold down to LEAST_SHARE.
 */
export function bytesWithHeirs (
  cold: ColdShards,
  parents: readonly number[],
  stage: BirthStage
): number {
  const { table, account, persister } = cold.context
  // The check before a change asks this for every shard, in one turn.
  const places = table.lineage.parents.size === 0 ? parents : new Set(
    parents.flatMap(it => [it, ...table.lineage.sourcesOf(it).map(([source]) => source)])
  )
  const bytes = [...places].map(it => {
    if (table.isSpilled(it)) return cold.guessedBytes(it)
    const found = onlyIfResident(table.at(it))
    const exact = account.bytesOf(it)
    if (stage === 'asked' || found === undefined) return exact
    const guess = stage === 'due' ? heapOfStored(found.liveEntries, persister.bytesOf(it)) : 0
    return Math.max(exact * LEAST_SHARE, Math.min(exact, guess))
  })
  return Math.ceil(bytes.reduce((sum, some) => sum + some, 0) * COPIES)
}

/** All of these bytes, where the budget has fewer. */
export function bytesOverBudget (
  cold: ColdShards,
  parents: readonly number[],
  stage: BirthStage = 'due'
) {
  const [needed, { budget, limits }] = [bytesWithHeirs(cold, parents, stage), cold.context]
  return needed > Math.max(budget.bytes, limits.minSplitRoomBytes) ? needed : undefined
}

/**
 * @throws UnavailableError where the budget has no room for these parents beside their heirs. Cold
 *   ones are folded then, unless the change is only asked for, and the sweep tries again
 */
export function assertRoomForHeirs (
  cold: ColdShards,
  parents: readonly number[],
  stage: BirthStage
): void {
  const [needed, { budget, table }] = [bytesOverBudget(cold, parents, stage), cold.context]
  if (needed === undefined) return
  // A cold parent is weighed with its overwritten and deleted values, and may have passed without.
  const spilled = stage === 'asked' ? [] : parents.filter(it => table.isSpilled(it))
  for (const parent of spilled) cold.chores.foldOnce(parent)
  throw new UnavailableError(
    `shard ${parents.join(' and ')} and the new shards need ${needed} bytes of memory, but ` +
      `the budget is ${budget.bytes}. Raise memoryBudgetBytes and the heap size`
  )
}
