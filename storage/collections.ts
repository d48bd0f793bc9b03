/**
 * A collection of tombstones, and its way to the store (SPEC S13). Each step is stored as a burial.
 * The shard is stored anew only where that frees enough.
 *
 *   invariants   no fold of the shard is under way during a collection
 */
import type { CollectOptions } from '../engine/garbage/garbage.js'
import { SKETCH_CELL_BYTES } from '../engine/garbage/grave-sketch.js'
import { GRAVE_BYTES } from '../engine/garbage/graves.js'
import type { Steps } from '../engine/steps.js'
import type { Folds } from './folds.js'
import type { ShardTable } from './residency/shard-table.js'
import type { Persister } from './write-behind/persister.js'
import type { StateVector } from '../engine/base/state-vector.js'

/** A fold writes at most so many bytes for each that it frees. */
const WRITTEN_PER_FREED = 3

export interface CollectionParts {
  readonly table: ShardTable
  readonly folds: Folds
  readonly persister: Persister
}

/**
 * It ends early where the shard leaves memory. A caller that leaves steps out has to call `return`.
 * @returns how many tombstones it dropped; 0 where it ended early
 * @throws ColdShardError
 */
export function* collection (
  { table, folds, persister }: CollectionParts,
  shard: number,
  options: CollectOptions
): Steps<number> {
  if (table.isInSplit(shard)) return 0 // the cursors of a parent are those of its children by now
  if (folds.isUnderWay(shard)) {
    folds.hurry(shard)
    return 0 // the next round comes back to it
  }
  const found = table.withRecords(shard)
  if (found === undefined) return 0
  const resume = folds.pause(shard)
  try {
    const steps = found.collecting(options, burial => persister.delta(shard, burial))
    const collected = yield* table.whileResident(found, steps)
    if (collected === undefined || collected.dropped === 0) return 0
    const { graves, sketch } = found.floor
    const bytes = collected.liveBytes + graves.size * GRAVE_BYTES +
      sketch.cells.length * SKETCH_CELL_BYTES
    if (bytes <= (persister.bytesOf(shard) - bytes) * WRITTEN_PER_FREED) folds.soon(shard)
    else folds.grown(shard, 0)
    return collected.dropped
  } finally {
    resume()
  }
}

/**
 * Takes incarnations out of a shard's state vector that own nothing live, and of which every
 * replica has seen everything. @returns whether there were any
 */
export function retirement (
  table: ShardTable,
  folds: Folds,
  shard: number,
  stable: StateVector,
  inUse: ReadonlySet<number>
): boolean {
  if (folds.isUnderWay(shard) || table.isSpilled(shard) || table.isInSplit(shard)) return false
  const retired = table.withRecords(shard)?.retire(stable, inUse) ?? []
  if (retired.length > 0) folds.soon(shard)
  return retired.length > 0
}
