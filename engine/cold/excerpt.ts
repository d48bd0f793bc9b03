/**
 * A partial shard is a Shard with the whole state vector and GC horizon, and only some records,
 * each of them whole. A write, a merge or a read that touches no other record does there what it
 * would do in the whole shard.
 *
 *   invariants   a partial shard is never folded, and is used in the turn in which it was made
 */
import { groupedBy } from '../base/grouped.js'
import type { StateVector } from '../base/state-vector.js'
import { LogError } from '../errors.js'
import type { Horizon } from '../garbage/floor.js'
import type { Limits } from '../limits.js'
import { runsOf } from '../log/run.js'
import { weightOfEntry } from '../log/walking.js'
import { cloneEntry, type Entry } from '../record/entry.js'
import type { Shard } from '../shard.js'
import type { BlockSource } from './block-reads.js'

/** By key, the entries of each record that were read from blocks. */
export interface Selection {
  readonly records: ReadonlyMap<string, readonly Entry[]>
  /** For a range of the log: up to here, the record of every entry is selected. */
  readonly until?: StateVector
  /** For a range of keys: the last key, if more follow. */
  readonly next?: string | null
}

/** Adds the entries of the delta log to those that a selection has from blocks. */
export interface PartialShardSource {
  readonly source: BlockSource
  readonly stateVector: StateVector
  /**
   * Fills an empty shard with the selected records.
   * @throws LogError
   */
  makeExcerpt(empty: Shard, selection: Selection, horizon: Horizon): void
}

export function isSmallRecord (entries: readonly Entry[], { maxExcerptItems }: Limits): boolean {
  return entries.reduce((sum, entry) => sum + weightOfEntry(entry), 0) <= maxExcerptItems
}

/** @throws LogError */
export function fillPartialShard (
  empty: Shard,
  entries: readonly Entry[],
  stateVector: StateVector,
  horizon: Horizon
): void {
  const byIncarnation = groupedBy(entries.map(cloneEntry), ({ incarnation }) => incarnation)
  const runs = [...stateVector].flatMap(([incarnation, end]) =>
    runsOf(incarnation, 0, end, byIncarnation.get(incarnation)?.sort((a, b) => a.clock - b.clock) ?? [])
  )
  const result = empty.merge(runs, true)
  if (result.outcome === 'refused') {
    throw new LogError('cannot load part of a cold shard', result.reason)
  }
  empty.restoreHorizon(horizon)
}
