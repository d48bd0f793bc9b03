/** A diff that was fetched is merged, resets the shard, or has to wait for its sender. */
import type { TombstoneArchive } from '../../engine/archive/archive.js'
import { decodeStateVector } from '../../engine/base/state-vector.js'
import { canPatch, decodeFloor } from '../../engine/garbage/floor.js'
import type { Limits } from '../../engine/limits.js'
import type { MergeResult, UpdateOrRuns } from '../../engine/shard.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { ShardDiff } from '../peers/peer-protocol.js'
import { weightOfEntry } from '../../engine/log/walking.js'
import { inTurns, oneAfterAnother, type Steps } from '../../engine/steps.js'
import { onlyIfResident } from '../../storage/residency/residency.js'
import { isProven, type Phase } from '../membership/phase-names.js'
import type { CacheContext } from '../contexts.js'
import { intervals } from '../../engine/timing.js'
import { packed } from '../../engine/base/pieces.js'
import { settledWithin } from '../../engine/base/settled-within.js'

export interface FetchedDiff extends Omit<ShardDiff, 'update'> {
  readonly update: UpdateOrRuns
  /** The compacted tombstones of its floor, if they came in pieces. */
  readonly archive?: TombstoneArchive
}

/**
 * No long merge of the shard may be under way.
 * @returns `below` where the sender lies below the floor here: nothing was merged
 */
export function* applyDiff (
  shards: ShardSet,
  diff: FetchedDiff,
  phase: Phase | undefined,
  limits: Limits
): Steps<MergeResult['outcome'] | 'below'> {
  const { shard, update, known, archive } = diff
  const floor = diff.floor && { ...decodeFloor(diff.floor, limits), ...archive && { archive } }
  // A peer below our floor may still have records that were deleted. When that peer asks in turn,
  // it will be reset.
  const isBelow = !canPatch(shards.floor(shard), decodeStateVector(known, limits))
  if (floor === null && isBelow) return 'below'
  // A stray asks all owners at once. After the first answer the others would send no floor.
  const isDiff = floor === null ||
    (phase === 'stray' && !isBelow && canPatch(floor, shards.known(shard)))
  // A proven holder serves the shard: its next read or write would end a long merge anyway.
  // A diff for a shard that is still cold here goes into its tail.
  if (!isProven(phase) && !shards.isSpilled(shard) && isLong(shards, diff, limits)) {
    return (yield* shards.longMerges.run(shard, update, isDiff ? null : floor)).outcome
  }
  return (isDiff ? shards.merge(shard, update) : shards.reset(shard, update, floor)).outcome
}

/** The merge of so few steps is short enough for one turn. */
const FEW_STEPS = 8

function isLong (shards: ShardSet, { shard, update, floor }: FetchedDiff, limits: Limits): boolean {
  const few = limits.maxItemsPerStep * FEW_STEPS
  if (floor !== null && (onlyIfResident(shards.at(shard))?.liveEntries ?? 0) > few) return true
  if (!Array.isArray(update)) return update.length > limits.maxMergedAtOnceBytes
  let weight = 0
  return update.some(({ entries }) =>
    entries?.some(entry => (weight += weightOfEntry(entry)) > few)
  )
}

/** After a diff was applied: retires the lives that its sender has retired. */
export function* retireAsSender (shards: ShardSet, diff: FetchedDiff): Steps {
  if (!retiresMore(shards, diff)) return
  const stable = new Map(diff.retired)
  // The peer keeps no tombstone of these lives, so no replica or consumer needs one that is here.
  yield* shards.collecting(diff.shard, { stable, before: Number.MAX_SAFE_INTEGER, forcedBefore: 0 })
  shards.retire(diff.shard, stable, new Set())
}

/** A peer names all the lives that it has retired, each time: it cannot tell which are news. */
export function retiresMore (
  shards: Pick<ShardSet, 'stateVector'>,
  { shard, retired }: FetchedDiff
): boolean {
  if (retired.length === 0) return false
  const listed = shards.stateVector(shard)
  return retired.some(([incarnation]) => listed.has(incarnation))
}

interface PieceContext extends Pick<CacheContext, 'ports' | 'limits'> {
  readonly shards: ShardSet
  readonly isClosed: () => boolean
}

/**
 * The diffs of an answer may be megabytes in all. Small ones share a piece: a busy node has few
 * turns. A cold shard takes its diff into its tail where it can, and is a guest for it otherwise.
 * @throws what `apply` throws; StoreError
 */
export async function applyInPieces (
  context: PieceContext,
  diffs: readonly ShardDiff[],
  apply: (diff: ShardDiff) => Steps
): Promise<void> {
  const { shards, limits, ports, isClosed } = context
  const room = { maxBytes: limits.maxMergedAtOnceBytes, maxItems: limits.maxMergedAtOnce }
  // The work on a floor grows with the shard, however small the diff is.
  const roomOf = (diff: ShardDiff): number =>
    diff.floor === null && (isClosed() || !retiresMore(shards, diff))
      ? diff.update.length
      : room.maxBytes
  const run = (steps: Steps) =>
    inTurns(steps, context, { goesAhead: true, isWanted: () => !isClosed() })
  const cold: ShardDiff[] = []
  function* unlessCold (diff: ShardDiff): Steps {
    const isAtHand = shards.isSpilled(diff.shard)
      ? roomOf(diff) < room.maxBytes && shards.mergesAtOnce(diff.shard, diff.update)
      : !shards.isInSplit(diff.shard) || !shards.mustWait(diff.shard)
    if (isAtHand) yield* apply(diff)
    else cold.push(diff)
  }
  const pieces = packed(diffs, roomOf, room)
  for (const piece of pieces) {
    await run(oneAfterAnother(piece.items.map(unlessCold)))
    // Their reads wait side by side: one after the other, each takes turns of a busy node.
    if (cold.length >= (piece === pieces.at(-1) ? 1 : limits.maxHydrations)) {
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
