/** The way to an unborn shard whose parents are cold, large, or have visits (SPEC R61). */
import { pause } from '../../engine/base/pause.js'
import { asError } from '../../engine/base/thrown.js'
import { UnavailableError } from '../../engine/errors.js'
import { finish } from '../../engine/steps.js'
import { intervals } from '../../engine/timing.js'
import { turnsOf } from '../../engine/turns.js'
import { onlyIfResident, UnreadShardError } from '../residency/residency.js'
import type { ColdShards } from '../spilling/cold-shards.js'
import type { Births } from './births.js'
import { bytesOverBudget } from './room-for-heirs.js'

/** The parent that a caller has to wait for; undefined where the shard is born, or can be now. */
export function awaitedParent (cold: ColdShards, shard: number) {
  const { table, account, limits } = cold.context
  const [source] = table.lineage.sourcesOf(shard)
  if (source === undefined) return undefined
  const isLarge = (parent: number): boolean =>
    (onlyIfResident(table.at(parent))?.liveEntries ?? 0) > limits.maxItemsPerStep
  const kin = table.lineage.kinOf(source[0]).map(([parent]) => parent)
  const awaited = kin.find(it => table.isSpilled(it) || table.isAwaited(it) || isLarge(it))
  // The birth would weigh them in this turn too, and fail where no other holder is asked.
  for (const it of awaited === undefined ? kin : []) finish(account.firstWeighing(it))
  // Without room the wait fails, and another holder is asked.
  return bytesOverBudget(cold, kin) === undefined ? awaited : kin[0]
}

/**
 * Undefined where a caller need not wait. All callers share one wait, so they go on in the order in
 * which they came.
 * @returns a promise that rejects with UnreadShardError
 */
export function whenBorn (cold: ColdShards, births: Births, shard: number) {
  const { waits } = births
  const parent = waits.has(shard) ? undefined : awaitedParent(cold, shard)
  if (parent !== undefined) {
    const isDue = (): boolean =>
      cold.context.ports.clock.monotonicMs() >= (waits.get(shard)?.dueMs ?? Infinity)
    const born = bornOf(cold, births, parent, isDue).finally(() => waits.delete(shard))
    waits.set(shard, { born, dueMs: Infinity })
  }
  return waits.get(shard)?.born
}

/** A live delta waits for this shard. Its parent answers gets without the delta (SPEC R27). */
export function hurryBirth (cold: ColdShards, births: Births, shard: number): void {
  const wait = births.waits.get(shard)
  if (wait?.dueMs !== Infinity) return
  wait.dueMs = cold.context.ports.clock.monotonicMs() + intervals.maxDeltaWaitForHeirMs
}

/** @param isDue whether the steps that are left are to be done in one turn */
async function bornOf (cold: ColdShards, births: Births, parent: number, isDue: () => boolean) {
  const { ports, isRunning } = cold.context
  const turns = turnsOf(ports)
  const weighing = births.weighing(parent)
  const isBorn = (): boolean => {
    if (births.isAwaited(parent)) return false
    if (!isDue()) return !turns.isOver() && weighing.next().done === true && births.step(parent)
    births.now(parent)
    return true
  }
  const steps = async (): Promise<void> => {
    while (!isBorn()) {
      // A caller waits, so only visits that go first are a reason to rest.
      if (births.isAwaited(parent)) await pause(ports.timers, intervals.splitRestMs)
      else await turns.next()
      if (!isRunning()) throw new UnavailableError('this node is closing')
    }
  }
  await births.withKin(parent, steps).catch((error: unknown) => {
    const cause = asError(error)
    const why = `could not be split or merged: ${cause.message}`
    throw new UnreadShardError(parent, why, cause)
  })
}
