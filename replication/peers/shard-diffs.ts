/**
 * Computes the diffs of shards for a peer or another region. A diff is sent as one update, or in
 * blocks if it does not fit into a reply.
 */
import { covers, decodeStateVector, encodeStateVector, meet,
  type StateVector } from '../../engine/base/state-vector.js'
import { leastDiffBytes, sendBlocks, startOfBlocks,
  type TransferPosition } from '../../engine/blocks/transfer.js'
import type { ShardVectors } from '../../engine/changes.js'
import { entriesBelow } from '../../engine/cursor.js'
import type { Limits } from '../../engine/limits.js'
import { encodeUpdate } from '../../engine/log/update.js'
import type { Shard } from '../../engine/shard.js'
import { EMPTY_ARCHIVE, mostRows, ROW_BYTES } from '../../engine/tombstones/archive.js'
import { canPatch, encodeHorizon } from '../../engine/tombstones/horizon.js'
import { WHOLE_SHARD, type ColdShard, type RecordsNeeded } from '../../storage/residency.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { isInSync } from '../membership/phases.js'
import { bytesOfDiff, rowsPerChunk, type DiffEnd, type DiffsAnswer, type ShardBlocks,
  type ShardDiff } from './peer-protocol.js'

/**
 * Computes the diff for a replica that has seen `since`.
 * @param inMemory loads the shard. It is called only if there are entries or compacted tombstones
 *   to send
 * @returns null if the replica lacks nothing, or the approximate size if the diff is too large
 */
function diffOf (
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
export function needOfBlocks (
  shards: ShardSet,
  shard: number,
  position: TransferPosition
): RecordsNeeded {
  if (!shards.isOversize(shard, true)) return WHOLE_SHARD
  const { from: since, isOneAnswer } = startOfBlocks(shards.coldMetadata.get(shard), position)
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

/*
 * The reply to a request for the diffs of many shards. For a cold shard, its metadata shows whether
 * there is anything to send. A short diff is made from a partial shard (SPEC S16). A long diff of
 * an oversize shard is sent in blocks (SPEC S24).
 */

/**
 * @param limits `maxDiffReplyBytes` is the reply size that the peer wants
 * @param onUnread called for a shard that could not be read from the store. By default its group is
 *   reported as `gone`
 * @throws whatever decodeStateVector throws
 */
export function answerDiffs (
  { topology, limits: { maxDiffReplyBytes: maxWorkBytes } }: CacheContext,
  { shards, held }: { readonly shards: ShardSet, readonly held: HeldGroups },
  wanted: ReadonlyArray<readonly [shard: number, known: Uint8Array]>,
  limits: Limits,
  onUnread?: (shard: number) => void
): DiffsAnswer | Promise<DiffsAnswer> {
  const asked = wanted.map(([shard]) => shard)
  const sinceAt = (place: number) => decodeStateVector(wanted[place]?.[1] as Uint8Array, limits)
  const answer: Omit<DiffsAnswer, 'gone' | 'unproven'> = {
    diffs: [],
    rest: [],
    tooLarge: []
  }
  const [gone, notInSync] = [new Set<number>(), new Set<number>()]
  /**
   * Checked for each shard in turn: a placement group may be dropped while another shard is read.
   */
  const isHeld = (shard: number): boolean => {
    const group = topology.groupOf(shard)
    if (!held.has(group)) gone.add(group)
    if (!isInSync(held.phase(group))) notInSync.add(group)
    return shards.at(shard).state !== 'absent'
  }
  let [bytes, workBytes] = [0, 0]
  const add = (shard: number, diff: ShardDiff | number): void => {
    if (typeof diff === 'number') {
      answer.tooLarge.push([shard, diff])
      workBytes += Math.min(diff, limits.maxDiffReplyBytes) // measuring the diff took time too
      return
    }
    const size = bytesOfDiff(diff)
    // The requester must be able to accept the whole reply, and a single shard may fill it.
    if (bytes > 0 && bytes + size > limits.maxDiffReplyBytes) answer.rest.push(shard)
    else answer.diffs.push(diff)
    bytes += size
  }
  return shards.withEachShard({
    shards: asked,
    needOf: place => needOfDiff(shards, asked[place] as number, sinceAt(place), limits),
    shareOf: place =>
      bytesOfCold(shards, asked[place] as number, sinceAt(place)) / limits.maxDiffReplyBytes,
    work: place => {
      const shard = asked[place] as number
      const diff = isHeld(shard) ? diffIn(shards, shard, sinceAt(place), limits) : null
      if (diff !== null) add(shard, diff)
      return bytes < limits.maxDiffReplyBytes && bytes + workBytes < maxWorkBytes
    },
    unread: place =>
      onUnread === undefined
        ? gone.add(topology.groupOf(asked[place] as number))
        : onUnread(asked[place] as number),
    end: visited => {
      const rest = answer.rest.concat(asked.slice(visited).filter(isHeld))
      return { ...answer, rest, gone: [...gone], unproven: [...notInSync] }
    }
  })
}

/** Where the diff of a cold shard begins, and upper bounds for its clocks and live entries. */
function sizeOfDiff ({ horizon, stateVector, counts }: ColdShard, seen: StateVector) {
  const since = canPatch(horizon, seen) ? seen : new Map<number, number>()
  const clocks = entriesBelow(stateVector) - entriesBelow(meet(stateVector, since))
  return { since, clocks, entries: Math.min(clocks, counts.liveEntries) }
}

/** Estimates the size of the diff of a cold shard. */
function bytesOfCold (shards: ShardSet, shard: number, seen: StateVector): number {
  const residency = shards.at(shard)
  if (residency.state !== 'cold') return 0
  const { facts } = residency
  return shards.storedBytes(shard) * sizeOfDiff(facts, seen).entries /
    Math.max(1, facts.counts.liveEntries)
}

function needOfDiff (
  shards: ShardSet,
  shard: number,
  seen: StateVector,
  { maxExcerptItems }: Limits
): RecordsNeeded | null {
  const residency = shards.at(shard)
  if (residency.state !== 'cold') return null
  const { since, clocks, entries } = sizeOfDiff(residency.facts, seen)
  // a full resync still sends the compacted tombstones
  if (clocks === 0 && since === seen) return null
  if (entries <= maxExcerptItems) return { kind: 'above', since, isForPeer: true }
  return shards.isOversize(shard, true) ? null : WHOLE_SHARD
}

function diffIn (
  shards: ShardSet,
  shard: number,
  since: StateVector,
  limits: Limits
): ShardDiff | number | null {
  const residency = shards.at(shard)
  switch (residency.state) {
    case 'resident':
      return diffOf(residency.shard, since, () => residency.shard, limits)
    case 'cold': {
      const { facts } = residency
      const { entries } = sizeOfDiff(facts, since)
      if (entries > limits.maxExcerptItems && shards.isOversize(shard, true)) {
        // Report at least the reply limit. Otherwise the requester would just ask again.
        return Math.ceil(Math.max(bytesOfCold(shards, shard, since), limits.maxDiffReplyBytes))
      }
      return diffOf(facts, since, () => shards.hydrate(facts), limits)
    }
    case 'absent':
      return null
  }
}
