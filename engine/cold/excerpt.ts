/**
 * An excerpt is a Shard with the whole state vector and floor, and only some records, each of them
 * whole. A write, a merge or a read that touches no other record does there what it would do in the
 * whole shard.
 *
 *   invariants   an excerpt is never folded, and is used in the turn in which it was made
 */
import { groupedBy } from '../base/grouped.js'
import type { StateVector } from '../base/state-vector.js'
import { LogError } from '../errors.js'
import type { Floor } from '../garbage/floor.js'
import type { Limits } from '../limits.js'
import { runsOf } from '../log/run.js'
import { weightOfEntry } from '../log/walking.js'
import { twinOf, type Entry } from '../record/entry.js'
import type { Shard } from '../shard.js'
import type { BlockSource } from './block-reads.js'

/** By key, the entries that were read for a record from blocks. */
export interface Selection {
  readonly records: ReadonlyMap<string, readonly Entry[]>
  /** Of a stretch of the log: how far the records of all its entries are selected. */
  readonly until?: StateVector
  /** Of a stretch of the keys: its last one, where more follow it. */
  readonly next?: string | null
}

/** Adds the entries of the delta log to those that a selection has from blocks. */
export interface ExcerptSource {
  readonly source: BlockSource
  readonly stateVector: StateVector
  /** Makes an excerpt of an empty shard. @throws LogError */
  makeExcerpt(empty: Shard, selection: Selection, floor: Floor): void
}

export function isSmallRecord (entries: readonly Entry[], { maxExcerptItems }: Limits): boolean {
  return entries.reduce((sum, entry) => sum + weightOfEntry(entry), 0) <= maxExcerptItems
}

/** @throws LogError */
export function fillExcerpt (
  empty: Shard,
  entries: readonly Entry[],
  stateVector: StateVector,
  floor: Floor
): void {
  const byLife = groupedBy(entries.map(twinOf), ({ incarnation }) => incarnation)
  const runs = [...stateVector].flatMap(([life, end]) =>
    runsOf(life, 0, end, byLife.get(life)?.sort((a, b) => a.clock - b.clock) ?? [])
  )
  const result = empty.merge(runs, true)
  if (result.outcome === 'refused') {
    throw new LogError('cannot load part of a cold shard', result.reason)
  }
  empty.restoreFloor(floor)
}
