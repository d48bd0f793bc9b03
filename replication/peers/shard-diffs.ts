/** The diff of one shard for a peer: in one piece, or in blocks where no answer takes that. */
import { covers, decodeStateVector, encodeStateVector,
  type StateVector } from '../../engine/base/state-vector.js'
import { leastDiffBytes, sendBlocks, type TransferPosition } from '../../engine/blocks/transfer.js'
import type { ShardVectors } from '../../engine/changes.js'
import { canPatch, encodeFloor } from '../../engine/garbage/floor.js'
import type { Limits } from '../../engine/limits.js'
import type { Shard } from '../../engine/shard.js'
import type { DiffEnd, ShardBlocks, ShardDiff } from './peer-protocol.js'
import { encodeUpdate } from '../../engine/log/update.js'

/**
 * The diff for a replica that has seen `since`.
 * @param inMemory the shard itself, asked for only when there are entries to send
 * @returns null when it lacks nothing of the shard; about the bytes of a diff that is too large
 */
export function diffOf (
  vectors: ShardVectors & { readonly shard: number },
  since: StateVector,
  inMemory: () => Shard,
  limits: Limits
): ShardDiff | number | null {
  const { maxDiffReplyBytes } = limits
  const { shard, stateVector, known } = vectors
  const end = endOfDiff(vectors, since)
  const isWhole = end.floor !== null
  if (isWhole ? stateVector.size === 0 : covers(since, stateVector)) {
    if (!isWhole && end.retired.length === 0) return null
    return { shard, update: encodeUpdate([]), known: encodeStateVector(known), ...end }
  }
  const found = inMemory()
  // To read it back may have ended a long merge.
  if (found !== vectors) return diffOf(found, since, () => found, limits)
  const leastBytes = leastDiffBytes(found, isWhole ? new Map() : since, maxDiffReplyBytes)
  if (leastBytes > maxDiffReplyBytes) return leastBytes
  const update = isWhole ? found.encode() : found.encode(since)
  if (update.length > maxDiffReplyBytes) return update.length
  return { shard, update, known: encodeStateVector(known), ...end }
}

export function encodePosition ({ since, reached, until, cutsRest }: TransferPosition) {
  return {
    ...cutsRest === true ? { cutsRest } : {},
    since: encodeStateVector(since),
    reached: encodeStateVector(reached),
    until: until && encodeStateVector(until)
  }
}

/** @throws as decodeStateVector */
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

/** As sendBlocks, in the form of an answer. */
export function blocksOfDiff (
  shard: Shard,
  position: TransferPosition,
  limits: Limits
): Omit<ShardBlocks, 'isProven'> {
  const { sender, blocks, isRest, isLast } = sendBlocks(shard, position, limits)
  return {
    ...sender,
    known: encodeStateVector(sender.known),
    below: encodeStateVector(sender.below),
    blocks,
    isRest,
    end: isLast ? endOfDiff(shard, position.since) : null
  }
}

function endOfDiff ({ stateVector, floor }: ShardVectors, since: StateVector): DiffEnd {
  return {
    floor: canPatch(floor, since) ? null : encodeFloor(floor),
    retired: [...floor.below].filter(([incarnation, end]) =>
      !stateVector.has(incarnation) && since.get(incarnation) === end
    )
  }
}
