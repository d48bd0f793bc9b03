/**
 * Makes callers wait until the records that they need are in memory. A caller waits for a cold read
 * if the shard is spilled, and for the split or merge if the shard is not materialized yet.
 *
 * Invariant: the callers of one shard continue in their order of arrival.
 */
import { pause } from '../../engine/async/timers.js'
import { asError } from '../../engine/base/thrown.js'
import { heapOfStored } from '../../engine/cold/heap-size.js'
import { UnavailableError } from '../../engine/errors.js'
import { finish, timeSlicerOf, type Steps } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import { onlyIfResident, UnreadShardError, type ColdReadOptions, type MaterializationStage,
  type RecordsNeeded, type ShardCallback } from '../residency.js'
import type { Materializer, ParentMemory } from '../split-materializer.js'
import type { ColdShards } from './cold-shards.js'

export class ColdAccess implements ParentMemory {
  readonly #materializer: Materializer

  constructor (readonly cold: ColdShards, materializer: Materializer) {
    this.#materializer = materializer
  }

  /** See ShardSet.mustWait. */
  mustWait (shard: number): boolean {
    if (this.awaitsParent(shard)) return true
    return this.cold.context.table.isSpilled(shard)
      ? this.cold.coldReads.current?.shard !== shard
      : this.hasQueuedChanges(shard)
  }

  /** Whether the shard is unmaterialized, and cannot be materialized at once. */
  awaitsParent (shard: number): boolean {
    return awaitedParent(this.cold, shard) !== undefined
  }

  /** Whether callers already wait for the shard to be materialized. */
  isMaterializing (shard: number): boolean {
    return this.#materializer.waits.has(shard)
  }

  hasQueuedChanges (shard: number): boolean {
    return (this.cold.coldReads.queueOf(shard)?.changes ?? 0) > 0
  }

  isAwaited (shard: number): boolean {
    return isAwaited(this.cold, shard)
  }

  /** See ShardSet.withShard. */
  withShard<T> (
    shard: number,
    need: RecordsNeeded,
    work: ShardCallback<T>,
    terms: ColdReadOptions<T> = {}
  ): T | Promise<T> {
    const { coldReads, spills } = this.cold
    const materialized = whenMaterialized(this.cold, this.#materializer, shard)
    if (materialized !== undefined) {
      return materialized.then(() => this.withShard(shard, need, work, terms), terms.instead)
    }
    const kept: ShardCallback<T> = need.kind !== 'whole' ? work : () => {
      spills.keep(shard)
      return work()
    }
    const waits = this.mustWait(shard) || this.isAwaited(shard)
    return waits ? coldReads.add(shard, need, kept, terms) : kept()
  }

  /** See ShardSet.during. */
  during<T> (shard: number, work: () => Promise<T>): Promise<T> {
    const during = () => this.cold.during(shard, work, true)
    return whenMaterialized(this.cold, this.#materializer, shard)?.then(during) ?? during()
  }

  /**
   * Sets a deadline, because a live delta waits for the shard. Until then its parent answers gets
   * without that delta (SPEC R27).
   */
  hurryMaterialization (shard: number): void {
    const wait = this.#materializer.waits.get(shard)
    if (wait?.dueMs !== Infinity) return
    wait.dueMs = this.cold.context.ports.clock.monotonicMs() + intervals.maxDeltaWaitForChildMs
  }

  measuring (shard: number): Steps {
    return this.cold.account.measuringOnce(shard)
  }

  /** See ShardSet.bytesWithChildren. */
  bytesWithChildren (parents: readonly number[]): number {
    return bytesWithChildren(this.cold, parents, 'asked')
  }

  /** Unless the stage is `asked`, a failure compacts the cold parents for the next attempt. */
  assertCapacityForChildren (
    parents: readonly number[],
    stage: MaterializationStage = 'due'
  ): void {
    const { cold } = this
    const [needed, { budget, table }] = [bytesOverBudget(cold, parents, stage), cold.context]
    if (needed === undefined) return
    // A cold parent may fit without the overwritten and deleted values that its estimate includes.
    const spilled = stage === 'asked' ? [] : parents.filter(it => table.isSpilled(it))
    for (const parent of spilled) cold.tasks.compactOnce(parent)
    throw new UnavailableError(
      `shard ${parents.join(' and ')} and the new shards need ${needed} bytes of memory, but ` +
        `the budget is ${budget.bytes}. Raise memoryBudgetBytes and the heap size`
    )
  }
}

function isAwaited (cold: ColdShards, shard: number): boolean {
  return cold.coldReads.queueOf(shard) !== undefined
}

/*
 * Checks whether parents and their child shards fit into the memory budget together (SPEC R61). The
 * size of a cold parent is only an estimate, so each stage of a change counts differently.
 */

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
function bytesWithChildren (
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
function bytesOverBudget (
  cold: ColdShards,
  parents: readonly number[],
  stage: MaterializationStage = 'due'
) {
  const [needed, { budget, limits }] = [bytesWithChildren(cold, parents, stage), cold.context]
  const charge = cold.account.expectedCharge(needed)
  return needed > limits.minSplitRoomBytes && charge > budget.bytes ? charge : undefined
}

/*
 * Waiting for an unmaterialized shard whose parents are cold, large, or busy with cold reads (SPEC
 * R61).
 */

/**
 * The parent that a caller has to wait for. Undefined if the shard is materialized, or can be now.
 */
function awaitedParent (cold: ColdShards, shard: number) {
  const { table, account, limits } = cold.context
  const [source] = table.lineage.sourcesOf(shard)
  if (source === undefined) return undefined
  const isLarge = (parent: number): boolean =>
    (onlyIfResident(table.at(parent))?.liveEntries ?? 0) > limits.maxItemsPerStep
  const related = table.lineage.relatedParentsOf(source[0]).map(([parent]) => parent)
  const awaited = related.find(it => table.isSpilled(it) || isAwaited(cold, it) || isLarge(it))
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
function whenMaterialized (cold: ColdShards, materializer: Materializer, shard: number) {
  const { waits } = materializer
  const parent = waits.has(shard) ? undefined : awaitedParent(cold, shard)
  if (parent !== undefined) {
    const isDue = (): boolean =>
      cold.context.ports.clock.monotonicMs() >= (waits.get(shard)?.dueMs ?? Infinity)
    const materialized = materializedOf(cold, materializer, parent, isDue).finally(() =>
      waits.delete(shard)
    )
    waits.set(shard, { materialized, dueMs: Infinity })
  }
  return waits.get(shard)?.materialized
}

/** @param isDue whether to run all remaining steps without yielding */
async function materializedOf (
  cold: ColdShards,
  materializer: Materializer,
  parent: number,
  isDue: () => boolean
) {
  const { ports, isRunning } = cold.context
  const slicer = timeSlicerOf(ports)
  const measuring = materializer.measuring(parent)
  const isMaterialized = (): boolean => {
    if (materializer.isAwaited(parent)) return false
    if (!isDue()) {
      return !slicer.isOver() && measuring.next().done === true && materializer.step(parent)
    }
    materializer.now(parent)
    return true
  }
  const steps = async (): Promise<void> => {
    while (!isMaterialized()) {
      // A caller is waiting, so pause only for cold reads that have to go first.
      if (materializer.isAwaited(parent)) await pause(ports.timers, intervals.splitPauseMs)
      else await slicer.next()
      if (!isRunning()) throw new UnavailableError('this node is closing')
    }
  }
  await materializer.withRelatedParents(parent, steps).catch((error: unknown) => {
    const cause = asError(error)
    const why = `could not be split or merged: ${cause.message}`
    throw new UnreadShardError(parent, why, cause)
  })
}
