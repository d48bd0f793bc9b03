/** The diff of one shard for a peer: in one piece, or in blocks where no answer takes that. */
import { EMPTY_ARCHIVE, mostRows } from '../../engine/archive/archive.js'
import { ROW_BYTES } from '../../engine/archive/table.js'
import { covers, decodeStateVector, encodeStateVector,
  type StateVector } from '../../engine/base/state-vector.js'
import { leastDiffBytes, sendBlocks, startOfBlocks,
  type TransferPosition } from '../../engine/blocks/transfer.js'
import type { ShardVectors } from '../../engine/changes.js'
import { canPatch, encodeHorizon } from '../../engine/garbage/floor.js'
import type { Limits } from '../../engine/limits.js'
import type { Shard } from '../../engine/shard.js'
import type { ShardSet } from '../../storage/shard-set.js'
import { WHOLE_SHARD, type RecordsNeeded } from '../../storage/residency/residency.js'
import type { DiffEnd, ShardBlocks, ShardDiff } from './peer-protocol.js'
import { rowsPerChunk } from './tombstone-transfer.js'
import { encodeUpdate } from '../../engine/log/update.js'

/**
 * Computes the diff for a replica that has seen `since`.
 * @param inMemory loads the shard. It is called only if there are entries or compacted tombstones
 *   to send
 * @returns null if the replica lacks nothing, or the approximate size if the diff is too large
 */
export function diffOf (
  vectors: ShardVectors & { readonly shard: number },
  since: StateVector,
  inMemory: () => Shard,
  limits: Limits
): ShardDiff | number | null {
  const { maxDiffReplyBytes } = limits
  const { shard, stateVector, known } = vectors
  const isWhole = !canPatch(vectors.horizon, since)
  if (!isWhole && covers(since, stateVector)) {
    const retired = retiredAt(vectors, since)
    if (retired.length === 0) return null
    return {
      shard,
      update: encodeUpdate([]),
      known: encodeStateVector(known),
      floor: null,
      retired
    }
  }
  const found = inMemory()
  // Loading the shard may have completed a long merge, so start again from its new state.
  if (found !== vectors) return diffOf(found, since, () => found, limits)
  const leastBytes = leastDiffBytes(found, isWhole ? new Map() : since, maxDiffReplyBytes)
  if (lacksArchive(found, since, limits)) {
    return Math.max(maxDiffReplyBytes, leastBytes + mostRows(found.horizon.archive) * ROW_BYTES)
  }
  if (leastBytes > maxDiffReplyBytes) return leastBytes
  const update = isWhole ? found.encode() : found.encode(since)
  if (update.length > maxDiffReplyBytes) return update.length
  return { shard, update, known: encodeStateVector(known), ...endOfDiff(found, since, limits) }
}

export function encodePosition ({ since, reached, until, cutsRest }: TransferPosition) {
  return {
    ...cutsRest === true ? { cutsRest } : {},
    since: encodeStateVector(since),
    reached: encodeStateVector(reached),
    until: until && encodeStateVector(until)
  }
}

/** @throws whatever decodeStateVector throws */
export function decodePosition (
  { since, reached, until, cutsRest }:
    & Omit<ReturnType<typeof encodePosition>, 'cutsRest'>
    & Pick<TransferPosition, 'cutsRest'>,
  limits: Limits
): TransferPosition {
  return {
    cutsRest,
    since: decodeStateVector(since, limits),
    reached: decodeStateVector(reached, limits),
    until: until && decodeStateVector(until, limits)
  }
}

/** Which records must be loaded for the next blocks of a transfer. */
export function needOfBlocks (shards: ShardSet, shard: number, position: TransferPosition): RecordsNeeded {
  if (!shards.isOversize(shard, true)) return WHOLE_SHARD
  const { from: since, isOneAnswer } = startOfBlocks(shards.rows.get(shard), position)
  return { kind: 'above', since, isForPeer: true, ...isOneAnswer ? {} : { most: Infinity } }
}

/** Calls sendBlocks, and converts the result to a reply. */
export function blocksOfDiff (
  shard: Shard,
  position: TransferPosition,
  limits: Limits,
  upTo?: StateVector
): Omit<ShardBlocks, 'isProven'> {
  const { sender, blocks, isRest, isLast } = sendBlocks(shard, position, limits, upTo)
  return {
    ...sender,
    known: encodeStateVector(sender.known),
    below: encodeStateVector(sender.below),
    blocks,
    isRest,
    end: isLast ? endOfDiff(shard, position.since, limits) : null,
    ...isLast && lacksArchive(shard, position.since, limits) && { lacksArchive: true }
  }
}

/** Whether a full resync is due whose compacted tombstones must be sent separately, in chunks. */
function lacksArchive ({ horizon }: Shard, since: StateVector, limits: Limits): boolean {
  return !canPatch(horizon, since) && mostRows(horizon.archive) > rowsPerChunk(limits)
}

function endOfDiff (shard: Shard, since: StateVector, limits: Limits): DiffEnd {
  const horizon = lacksArchive(shard, since, limits)
    ? { ...shard.horizon, archive: EMPTY_ARCHIVE }
    : shard.horizon
  return {
    floor: canPatch(horizon, since) ? null : encodeHorizon(horizon),
    retired: retiredAt(shard, since)
  }
}

function retiredAt (
  { stateVector, horizon }: Omit<ShardVectors, 'known'>,
  since: StateVector
): DiffEnd['retired'] {
  return [...horizon.below].filter(([incarnation, end]) =>
    !stateVector.has(incarnation) && since.get(incarnation) === end
  )
}
