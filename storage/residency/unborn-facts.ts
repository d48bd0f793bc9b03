/**
 * Derives the facts that an unmaterialized shard will have from those of its sources (SPEC R61).
 */
import { digestOf, join, type StateVector } from '../../engine/base/state-vector.js'
import { type HorizonBounds, joinHorizons, horizonBoundsOf, NO_HORIZON } from '../../engine/garbage/floor.js'
import type { Limits } from '../../engine/limits.js'
import { shiftedHorizon, shiftedVector } from '../../engine/split/shifting.js'
import type { ColdShard, Present } from './residency.js'

export type ShiftedSource = readonly [source: Present, shift: number]

/** These facts give maintenance nothing to do. The number of records is an estimate. */
export function unmaterializedFacts (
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
  const horizon = horizonOf(sources, limits)
  const known = knownOf(sources, horizon)
  return {
    shard,
    stateVector,
    known,
    horizon,
    get digest () {
      return digestOf(known)
    },
    // A diff is sized by the live entries, and all of them may belong to this shard.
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
  if (sources.length > 1 || shift > 0) return digestOf(knownOf(sources, horizonOf(sources, limits)))
  // The heartbeat after a split needs all these digests at once, and the parent's is cached.
  return source.state === 'cold' ? source.facts.digest : source.shard.loggedDigest
}

function summaryOf (source: Present) {
  return source.state === 'cold' ? source.facts : source.shard
}

function horizonOf (sources: readonly ShiftedSource[], limits: Limits): HorizonBounds {
  return sources.map(([source, shift]) => shiftedHorizon<HorizonBounds>(summaryOf(source).horizon, shift))
    .reduce((a, b) =>
      joinHorizons({ ...NO_HORIZON, ...horizonBoundsOf(a) }, { ...NO_HORIZON, ...horizonBoundsOf(b) }, limits)
    )
}

/** Does not flush buffered writes. */
function knownOf (sources: readonly ShiftedSource[], { below }: HorizonBounds): StateVector {
  return sources.map(([it, shift]) =>
    shiftedVector(it.state === 'cold' ? it.facts.stateVector : it.shard.loggedVector, shift)
  ).reduce(join, below)
}
