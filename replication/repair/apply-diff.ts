/**
 * Applying a fetched diff. It is merged, causes a full resync, or waits for its sender to catch up.
 */
import type { TombstoneArchive } from '../../engine/archive/archive.js'
import { decodeStateVector } from '../../engine/base/state-vector.js'
import { canPatch, decodeHorizon } from '../../engine/garbage/floor.js'
import type { Limits } from '../../engine/limits.js'
import type { MergeResult, UpdateOrRuns } from '../../engine/shard.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { ShardDiff } from '../peers/peer-protocol.js'
import { weightOfEntry } from '../../engine/log/walking.js'
import { runInSlices, inSequence, type Steps } from '../../engine/steps.js'
import { onlyIfResident } from '../../storage/residency/residency.js'
import { isInSync, type Phase } from '../membership/phase-names.js'
import type { CacheContext } from '../contexts.js'
import { intervals } from '../../engine/timing.js'
import { packIntoBatches } from '../../engine/base/pieces.js'
import { settledWithin } from '../../engine/base/settled-within.js'

export interface FetchedDiff extends Omit<ShardDiff, 'update'> {
  readonly update: UpdateOrRuns
  /** The compacted tombstones of its GC horizon, if they were fetched separately. */
  readonly archive?: TombstoneArchive
}

/**
 * Must not be called while a long merge of the shard is running.
 * @returns `below` if the sender is below the local GC horizon. Nothing was merged then
 */
export function* applyDiff (
  shards: ShardSet,
  diff: FetchedDiff,
  phase: Phase | undefined,
  limits: Limits
): Steps<MergeResult['outcome'] | 'below'> {
  const { shard, update, known, archive } = diff
  const horizon = diff.floor && { ...decodeHorizon(diff.floor, limits), ...archive && { archive } }
  // A peer below our GC horizon may still have records that were deleted. It gets a full resync
  // when it fetches from this node.
  const isBelow = !canPatch(shards.horizon(shard), decodeStateVector(known, limits))
  if (horizon === null && isBelow) return 'below'
  // A stray replica asks all owners at once. Once the first reply is applied, the others would no
  // longer send a GC horizon, so treat their replies as plain diffs.
  const isDiff = horizon === null ||
    (phase === 'stray' && !isBelow && canPatch(horizon, shards.known(shard)))
  // A replica that is in sync serves the shard, so its next read or write would force a long merge
  // to finish anyway. A diff for a shard that is still cold goes into its delta log.
  if (!isInSync(phase) && !shards.isSpilled(shard) && isLong(shards, diff, limits)) {
    return (yield* shards.longMerges.run(shard, update, isDiff ? null : horizon)).outcome
  }
  return (isDiff ? shards.merge(shard, update) : shards.reset(shard, update, horizon)).outcome
}

/** A merge of up to this many steps fits into one time slice. */
const FEW_STEPS = 8

function isLong (shards: ShardSet, { shard, update, floor: horizon }: FetchedDiff, limits: Limits): boolean {
  const few = limits.maxItemsPerStep * FEW_STEPS
  if (horizon !== null && (onlyIfResident(shards.at(shard))?.liveEntries ?? 0) > few) return true
  if (!Array.isArray(update)) return update.length > limits.maxMergedAtOnceBytes
  let weight = 0
  return update.some(({ entries }) =>
    entries?.some(entry => (weight += weightOfEntry(entry)) > few)
  )
}

/** Retires the incarnations that the sender has retired. Call it after applying the diff. */
export function* retireAsSender (shards: ShardSet, diff: FetchedDiff): Steps {
  if (!retiresMore(shards, diff)) return
  const stable = new Map(diff.retired)
  // The peer keeps no tombstone of these incarnations, so no replica or consumer needs ours.
  yield* shards.collecting(diff.shard, { stable, before: Number.MAX_SAFE_INTEGER, forcedBefore: 0 })
  shards.retire(diff.shard, stable, new Set())
}

/**
 * Whether the diff retires an incarnation that is still listed here. A peer lists all that it has
 * retired in every diff, because it cannot know which are new to the receiver.
 */
export function retiresMore (
  shards: Pick<ShardSet, 'stateVector'>,
  { shard, retired }: FetchedDiff
): boolean {
  if (retired.length === 0) return false
  const listed = shards.stateVector(shard)
  return retired.some(([incarnation]) => listed.has(incarnation))
}

interface ChunkContext extends Pick<CacheContext, 'ports' | 'limits'> {
  readonly shards: ShardSet
  readonly isClosed: () => boolean
}

/**
 * Applies the diffs of a reply, which may total megabytes, in time slices. Small diffs share a
 * slice, because a busy node has few to spare. A cold shard appends its diff to its delta log if it
 * can, and is loaded temporarily otherwise.
 * @throws whatever `apply` throws; StoreError
 */
export async function applyInChunks (
  context: ChunkContext,
  diffs: readonly ShardDiff[],
  apply: (diff: ShardDiff) => Steps
): Promise<void> {
  const { shards, limits, ports, isClosed } = context
  const capacity = { maxBytes: limits.maxMergedAtOnceBytes, maxItems: limits.maxMergedAtOnce }
  // The work on a GC horizon grows with the shard, however small the diff is.
  const costOf = (diff: ShardDiff): number =>
    diff.floor === null && (isClosed() || !retiresMore(shards, diff))
      ? diff.update.length
      : capacity.maxBytes
  const run = (steps: Steps) =>
    runInSlices(steps, context, { hasPriority: true, isWanted: () => !isClosed() })
  const cold: ShardDiff[] = []
  function* unlessCold (diff: ShardDiff): Steps {
    const canApplyNow = shards.isSpilled(diff.shard)
      ? costOf(diff) < capacity.maxBytes && shards.mergesAtOnce(diff.shard, diff.update)
      : !shards.isInSplit(diff.shard) || !shards.mustWait(diff.shard)
    if (canApplyNow) yield* apply(diff)
    else cold.push(diff)
  }
  const chunks = packIntoBatches(diffs, costOf, capacity)
  for (const chunk of chunks) {
    await run(inSequence(chunk.items.map(unlessCold)))
    // Load cold shards concurrently. In sequence, each would wait for time slices of a busy node.
    if (cold.length >= (chunk === chunks.at(-1) ? 1 : limits.maxHydrations)) {
      await Promise.all(
        cold.splice(0).map(diff => shards.during(diff.shard, () => run(apply(diff))))
      )
    }
    const pressure = isClosed() ? undefined : shards.pressure
    if (pressure !== undefined) {
      await settledWithin(pressure, ports.timers, intervals.maxStoreRetryMs)
    }
  }
}
