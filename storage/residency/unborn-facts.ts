/** The facts that an unborn shard will have, from those of its sources (SPEC R61). */
import { digestOf, join, type StateVector } from '../../engine/base/state-vector.js'
import { type FloorMarks, joinFloors, marksOf, NO_FLOOR } from '../../engine/garbage/floor.js'
import type { Limits } from '../../engine/limits.js'
import { shiftedFloor, shiftedVector } from '../../engine/split/shifting.js'
import type { ColdShard, Present } from './residency.js'

export type ShiftedSource = readonly [source: Present, shift: number]

/** Upkeep finds nothing to do by them. The number of records is a guess. */
export function unbornFacts (
  shard: number,
  sources: readonly ShiftedSource[],
  limits: Limits
): ColdShard {
  let [records, liveEntries] = [0, 0]
  for (const [source] of sources) {
    const isCold = source.state === 'cold'
    records += isCold ? source.facts.counts.records : source.shard.index.size
    liveEntries += isCold ? source.facts.counts.liveEntries : source.shard.liveEntries
  }
  const stateVector = sources
    .map(([source, shift]) => shiftedVector(summaryOf(source).stateVector, shift)).reduce(join)
  const floor = floorOf(sources, limits)
  const known = knownOf(sources, floor)
  return {
    shard,
    stateVector,
    known,
    floor,
    get digest () {
      return digestOf(known)
    },
    // A diff is sized by the live entries, and all may be of this shard.
    counts: {
      records: sources.length > 1 ? records : Math.ceil(records / 2),
      liveEntries,
      deadEntries: 0
    },
    newestVersion: Infinity,
    oldestTombstone: Infinity,
    nextExpiry: Infinity
  }
}

export function loggedDigestOf (sources: readonly ShiftedSource[], limits: Limits): string {
  const [source, shift] = sources[0] as ShiftedSource
  if (sources.length > 1 || shift > 0) return digestOf(knownOf(sources, floorOf(sources, limits)))
  // The heartbeat after a split asks for all of these in one turn, and the parent has its own kept.
  return source.state === 'cold' ? source.facts.digest : source.shard.loggedDigest
}

function summaryOf (source: Present) {
  return source.state === 'cold' ? source.facts : source.shard
}

function floorOf (sources: readonly ShiftedSource[], limits: Limits): FloorMarks {
  return sources.map(([source, shift]) => shiftedFloor<FloorMarks>(summaryOf(source).floor, shift))
    .reduce((a, b) =>
      joinFloors({ ...NO_FLOOR, ...marksOf(a) }, { ...NO_FLOOR, ...marksOf(b) }, limits)
    )
}

/** Without a flush. */
function knownOf (sources: readonly ShiftedSource[], { below }: FloorMarks): StateVector {
  return sources.map(([it, shift]) =>
    shiftedVector(it.state === 'cold' ? it.facts.stateVector : it.shard.loggedVector, shift)
  ).reduce(join, below)
}
