/**
 * The row of a cold shard follows its tail (SPEC S15). Vectors stay exact. Counts become upper
 * bounds, since an entry of the tail may supersede one that is not read.
 */
import { EMPTY_VECTOR, covers, join, type StateVector } from '../base/state-vector.js'
import type { Entry } from '../record/entry.js'
import type { Limits } from '../limits.js'
import { NO_FLOOR, endBelow, marksOf, type Floor, type FloorMarks } from '../garbage/floor.js'
import { runFrom, type Run } from '../log/run.js'
import type { Shard } from '../shard.js'
import type { ShardRow } from '../blocks/snapshot.js'
import type { Steps } from '../steps.js'
import { isMute } from '../garbage/garbage.js'
import { noFacts, noteEntry, noteRecord, withCounts } from '../blocks/facts.js'
import { bytesOfEntry } from '../record/entry-size.js'

export const NO_SHARD_ROW: ShardRow = {
  stateVector: EMPTY_VECTOR,
  floor: NO_FLOOR,
  facts: noFacts()
}

/** A row as it stays in memory. Its graves may be thousands: only the snapshot has them. */
export type ColdRow = Omit<ShardRow, 'floor'> & { readonly floor: FloorMarks }

type RowVectors = Pick<ColdRow, 'stateVector' | 'floor'>

/** The whole floor of a cold shard. No update of a tail changes it. */
export function floorWith ({ floor }: RowVectors, snapshot: ShardRow | null): Floor {
  return floor === NO_FLOOR ? NO_FLOOR : { ...snapshot?.floor ?? NO_FLOOR, ...marksOf(floor) }
}

/** The next clock of an incarnation, also of a retired one. */
export function endInRow ({ stateVector, floor }: RowVectors, incarnation: number): number {
  return stateVector.get(incarnation) ?? endBelow(floor, incarnation)
}

/** As Shard.known. */
export function knownInRow ({ stateVector, floor }: RowVectors): StateVector {
  return floor.below.size === 0 ? stateVector : join(stateVector, floor.below)
}

/** The parts of an update that are new; null where it lies behind a gap. */
export function freshRuns (row: RowVectors, runs: readonly Run[]): Run[] | null {
  const fresh: Run[] = []
  let last: Run | undefined
  for (const run of runs) {
    const end = endInRow(row, run.incarnation)
    if (run.incarnation !== last?.incarnation && run.clock > end) return null
    const part = runFrom(last = run, end)
    if (part !== null) fresh.push(part)
  }
  return fresh
}

/** The row with an update of its tail. Those of one tail may come in any order. */
export function rowAfter (row: ColdRow, runs: readonly Run[], limits: Limits): ColdRow {
  const stateVector = new Map(row.stateVector)
  const facts = Object.assign(noFacts(), row.facts) // a spread of it takes several times as long
  facts.isExact = false
  for (const { incarnation, clock, length, entries } of runs) {
    if (clock + length > endInRow(row, incarnation)) stateVector.set(incarnation, clock + length)
    for (const entry of entries ?? []) {
      noteEntry(facts, entry, limits)
      facts.recordBytes += bytesOfEntry(entry)
      facts.keys++
      facts.liveEntries++
      if (!isMute(entry)) facts.records++
    }
  }
  return { stateVector, floor: row.floor, facts }
}

/** The row of a shard as it is at the last step. It may change between them. */
export function* rowOfShard (shard: Shard, limits: Limits): Steps<ShardRow> {
  const facts = noFacts()
  const [began, { floor }] = [new Map(shard.stateVector), shard]
  const note = (entry: Entry): boolean => {
    noteEntry(facts, entry, limits)
    noteRecord(facts, entry, shard)
    return true
  }
  yield* shard.walking(note)
  const stateVector = new Map(shard.stateVector)
  for (const life of stateVector.keys()) shard.log.eachLive(life, began.get(life) ?? 0, note)
  const isExact = covers(began, stateVector) && floor === shard.floor
  return { stateVector, floor: shard.floor, facts: withCounts(facts, shard, isExact) }
}
