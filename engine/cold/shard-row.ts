/**
 * The row of a cold shard follows its tail (SPEC S15). Vectors stay exact. Counts become upper
 * bounds, since an entry of the tail may supersede one that is not read.
 */
import { EMPTY_VECTOR, covers, join, type StateVector } from '../base/state-vector.js'
import type { Entry } from '../record/entry.js'
import type { Limits } from '../limits.js'
import { NO_HORIZON, endBelow, horizonBoundsOf, type Horizon, type HorizonBounds } from '../garbage/floor.js'
import { runFrom, type Run } from '../log/run.js'
import type { Shard } from '../shard.js'
import type { ShardMetadata } from '../blocks/snapshot.js'
import type { Steps } from '../steps.js'
import { isTombstone } from '../garbage/garbage.js'
import { noFacts, noteEntry, noteRecord, withCounts } from '../blocks/facts.js'
import { bytesOfEntry } from '../record/entry-size.js'

export const EMPTY_METADATA: ShardMetadata = {
  stateVector: EMPTY_VECTOR,
  horizon: NO_HORIZON,
  facts: noFacts()
}

/**
 * The metadata as it is kept in memory. It omits the compacted tombstones, which may be thousands.
 * Only the snapshot has them.
 */
export type ColdMetadata = Omit<ShardMetadata, 'horizon'> & { readonly horizon: HorizonBounds }

type MetadataVectors = Pick<ColdMetadata, 'stateVector' | 'horizon'>

/** The whole GC horizon of a cold shard. Updates in the delta log never change it. */
export function horizonWith ({ horizon }: MetadataVectors, snapshot: ShardMetadata | null): Horizon {
  return horizon === NO_HORIZON ? NO_HORIZON : { ...snapshot?.horizon ?? NO_HORIZON, ...horizonBoundsOf(horizon) }
}

/** The next clock of an incarnation, also of a retired one. */
export function endInMetadata ({ stateVector, horizon }: MetadataVectors, incarnation: number): number {
  return stateVector.get(incarnation) ?? endBelow(horizon, incarnation)
}

/** The state vector including retired incarnations, like `Shard.known`. */
export function knownInMetadata ({ stateVector, horizon }: MetadataVectors): StateVector {
  return horizon.below.size === 0 ? stateVector : join(stateVector, horizon.below)
}

/** The parts of an update that are new, or null if there is a gap before it. */
export function freshRuns (metadata: MetadataVectors, runs: readonly Run[]): Run[] | null {
  const fresh: Run[] = []
  let last: Run | undefined
  for (const run of runs) {
    const end = endInMetadata(metadata, run.incarnation)
    if (run.incarnation !== last?.incarnation && run.clock > end) return null
    const part = runFrom(last = run, end)
    if (part !== null) fresh.push(part)
  }
  return fresh
}

/**
 * The metadata after an update of the delta log. The updates of one log may be applied in any
 * order.
 */
export function metadataAfter (metadata: ColdMetadata, runs: readonly Run[], limits: Limits): ColdMetadata {
  const stateVector = new Map(metadata.stateVector)
  // A spread would take several times as long.
  const facts = Object.assign(noFacts(), metadata.facts)
  facts.isExact = false
  for (const { incarnation, clock, length, entries } of runs) {
    if (clock + length > endInMetadata(metadata, incarnation)) stateVector.set(incarnation, clock + length)
    for (const entry of entries ?? []) {
      noteEntry(facts, entry, limits)
      facts.recordBytes += bytesOfEntry(entry)
      facts.keys++
      facts.liveEntries++
      if (!isTombstone(entry)) facts.records++
    }
  }
  return { stateVector, horizon: metadata.horizon, facts }
}

/** Computes the metadata of a shard as of the last step. The shard may change between steps. */
export function* metadataOfShard (shard: Shard, limits: Limits): Steps<ShardMetadata> {
  const facts = noFacts()
  const [began, { horizon }] = [new Map(shard.stateVector), shard]
  const note = (entry: Entry): boolean => {
    noteEntry(facts, entry, limits)
    noteRecord(facts, entry, shard)
    return true
  }
  yield* shard.walking(note)
  const stateVector = new Map(shard.stateVector)
  for (const incarnation of stateVector.keys()) shard.log.eachLive(incarnation, began.get(incarnation) ?? 0, note)
  const isExact = covers(began, stateVector) && horizon === shard.horizon
  return { stateVector, horizon: shard.horizon, facts: withCounts(facts, shard, isExact) }
}
