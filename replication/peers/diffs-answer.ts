/**
 * The reply to a request for the diffs of many shards. For a cold shard, its metadata shows whether
 * there is anything to send. A short diff is made from a partial shard (SPEC S16). A long diff of
 * an oversize shard is sent in blocks (SPEC S24).
 */
import type { CacheContext } from '../contexts.js'
import { decodeStateVector, meet, type StateVector } from '../../engine/base/state-vector.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Limits } from '../../engine/limits.js'
import { WHOLE_SHARD, type ColdShard, type RecordsNeeded } from '../../storage/residency/residency.js'
import type { DiffsAnswer, ShardDiff } from './peer-protocol.js'
import type { ShardSet } from '../../storage/shard-set.js'
import { bytesOfDiff } from './answer-bytes.js'
import { canPatch } from '../../engine/garbage/floor.js'
import { diffOf } from './shard-diffs.js'
import { entriesBelow } from '../../engine/cursor.js'
import { isInSync } from '../membership/phase-names.js'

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
