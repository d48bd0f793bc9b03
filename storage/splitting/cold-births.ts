/**
 * Waiting for an unmaterialized shard whose parents are cold, large, or busy with cold reads (SPEC
 * R61).
 */
import { pause } from '../../engine/base/pause.js'
import { asError } from '../../engine/base/thrown.js'
import { UnavailableError } from '../../engine/errors.js'
import { finish } from '../../engine/steps.js'
import { intervals } from '../../engine/timing.js'
import { timeSlicerOf } from '../../engine/turns.js'
import { onlyIfResident, UnreadShardError } from '../residency/residency.js'
import type { ColdShards } from '../spilling/cold-shards.js'
import type { Materializer } from './births.js'
import { bytesOverBudget } from './room-for-heirs.js'

/**
 * The parent that a caller has to wait for. Undefined if the shard is materialized, or can be now.
 */
export function awaitedParent (cold: ColdShards, shard: number) {
  const { table, account, limits } = cold.context
  const [source] = table.lineage.sourcesOf(shard)
  if (source === undefined) return undefined
  const isLarge = (parent: number): boolean =>
    (onlyIfResident(table.at(parent))?.liveEntries ?? 0) > limits.maxItemsPerStep
  const related = table.lineage.relatedParentsOf(source[0]).map(([parent]) => parent)
  const awaited = related.find(it => table.isSpilled(it) || table.isAwaited(it) || isLarge(it))
  // Materializing would measure them too, but fail at a point where no other replica is tried.
  for (const it of awaited === undefined ? related : []) finish(account.measuringOnce(it))
  // If memory is short, the wait fails and the caller tries another replica.
  return bytesOverBudget(cold, related) === undefined ? awaited : related[0]
}

/**
 * Waits until the shard is materialized. All callers share one wait, so they continue in order of
 * arrival.
 * @returns undefined if there is no need to wait, or a promise that may reject with
 *   UnreadShardError
 */
export function whenMaterialized (cold: ColdShards, materializer: Materializer, shard: number) {
  const { waits } = materializer
  const parent = waits.has(shard) ? undefined : awaitedParent(cold, shard)
  if (parent !== undefined) {
    const isDue = (): boolean =>
      cold.context.ports.clock.monotonicMs() >= (waits.get(shard)?.dueMs ?? Infinity)
    const materialized = materializedOf(cold, materializer, parent, isDue).finally(() => waits.delete(shard))
    waits.set(shard, { materialized, dueMs: Infinity })
  }
  return waits.get(shard)?.materialized
}

/**
 * Sets a deadline, because a live delta waits for the shard. Until then its parent answers gets
 * without that delta (SPEC R27).
 */
export function hurryMaterialization (cold: ColdShards, materializer: Materializer, shard: number): void {
  const wait = materializer.waits.get(shard)
  if (wait?.dueMs !== Infinity) return
  wait.dueMs = cold.context.ports.clock.monotonicMs() + intervals.maxDeltaWaitForHeirMs
}

/** @param isDue whether to run all remaining steps without yielding */
async function materializedOf (cold: ColdShards, materializer: Materializer, parent: number, isDue: () => boolean) {
  const { ports, isRunning } = cold.context
  const turns = timeSlicerOf(ports)
  const measuring = materializer.measuring(parent)
  const isMaterialized = (): boolean => {
    if (materializer.isAwaited(parent)) return false
    if (!isDue()) return !turns.isOver() && measuring.next().done === true && materializer.step(parent)
    materializer.now(parent)
    return true
  }
  const steps = async (): Promise<void> => {
    while (!isMaterialized()) {
      // A caller is waiting, so pause only for cold reads that have to go first.
      if (materializer.isAwaited(parent)) await pause(ports.timers, intervals.splitRestMs)
      else await turns.next()
      if (!isRunning()) throw new UnavailableError('this node is closing')
    }
  }
  await materializer.withRelatedParents(parent, steps).catch((error: unknown) => {
    const cause = asError(error)
    const why = `could not be split or merged: ${cause.message}`
    throw new UnreadShardError(parent, why, cause)
  })
}
