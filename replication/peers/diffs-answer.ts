/**
 * The answer to a peer that asks for the diffs of many shards. Of a cold shard the row tells
 * whether there is something to send. A short diff comes from an excerpt (SPEC S16). A long one of
 * an oversize shard travels in blocks (S24).
 */
import type { CacheContext } from '../contexts.js'
import { decodeStateVector, meet, type StateVector } from '../../engine/base/state-vector.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Limits } from '../../engine/limits.js'
import { WHOLE_SHARD, type ColdShard, type Need } from '../../storage/residency/residency.js'
import type { DiffsAnswer, ShardDiff } from './peer-protocol.js'
import type { ShardSet } from '../../storage/shard-set.js'
import { bytesOfDiff } from './answer-bytes.js'
import { canPatch } from '../../engine/garbage/floor.js'
import { diffOf } from './shard-diffs.js'
import { entriesBelow } from '../../engine/cursor.js'
import { isProven } from '../membership/phase-names.js'

/**
 * @param limits with the size of the answer that the peer wants
 * @param onUnread hears of a shard that the store did not give. Default: its group is `gone`
 * @throws as decodeStateVector
 */
export function answerDiffs (
  { topology, limits: { maxDiffReplyBytes: mostWorkBytes } }: CacheContext,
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
  const [gone, unproven] = [new Set<number>(), new Set<number>()]
  /** As of each shard's turn: a placement group may go while another shard is read. */
  const isThere = (shard: number): boolean => {
    const group = topology.groupOf(shard)
    if (!held.has(group)) gone.add(group)
    if (!isProven(held.phase(group))) unproven.add(group)
    return shards.at(shard).state !== 'absent'
  }
  let [bytes, workBytes] = [0, 0]
  const add = (shard: number, diff: ShardDiff | number): void => {
    if (typeof diff === 'number') {
      answer.tooLarge.push([shard, diff])
      workBytes += Math.min(diff, limits.maxDiffReplyBytes) // to find that out took its time
      return
    }
    const size = bytesOfDiff(diff)
    // The asker has to be able to take the whole answer, and one shard may be as large as that.
    if (bytes > 0 && bytes + size > limits.maxDiffReplyBytes) answer.rest.push(shard)
    else answer.diffs.push(diff)
    bytes += size
  }
  return shards.visitEach({
    shards: asked,
    needOf: place => needOfDiff(shards, asked[place] as number, sinceAt(place), limits),
    shareOf: place =>
      bytesOfCold(shards, asked[place] as number, sinceAt(place)) / limits.maxDiffReplyBytes,
    work: place => {
      const shard = asked[place] as number
      const diff = isThere(shard) ? diffIn(shards, shard, sinceAt(place), limits) : null
      if (diff !== null) add(shard, diff)
      return bytes < limits.maxDiffReplyBytes && bytes + workBytes < mostWorkBytes
    },
    unread: place =>
      onUnread === undefined
        ? gone.add(topology.groupOf(asked[place] as number))
        : onUnread(asked[place] as number),
    end: visited => {
      const rest = answer.rest.concat(asked.slice(visited).filter(isThere))
      return { ...answer, rest, gone: [...gone], unproven: [...unproven] }
    }
  })
}

/** Where the diff of a cold shard begins, and its clocks and live entries at most. */
function sizeOfDiff ({ floor, stateVector, counts }: ColdShard, seen: StateVector) {
  const since = canPatch(floor, seen) ? seen : new Map<number, number>()
  const clocks = entriesBelow(stateVector) - entriesBelow(meet(stateVector, since))
  return { since, clocks, entries: Math.min(clocks, counts.liveEntries) }
}

/** A guess at the diff of a cold shard. */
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
): Need | null {
  const residency = shards.at(shard)
  if (residency.state !== 'cold') return null
  const { since, clocks, entries } = sizeOfDiff(residency.facts, seen)
  if (clocks === 0 && since === seen) return null // a reset has the graves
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
        // No answer is large enough for it: the asker would only ask again.
        return Math.ceil(Math.max(bytesOfCold(shards, shard, since), limits.maxDiffReplyBytes))
      }
      return diffOf(facts, since, () => shards.hydrate(facts), limits)
    }
    case 'absent':
      return null
  }
}
