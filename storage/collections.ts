/**
 * A collection of tombstones, and its way to the store (SPEC S13). Each step is stored as a burial.
 * The shard is stored anew only where that frees enough.
 *
 *   invariants   no fold of the shard is under way during a collection
 */
import { hasRowsPurgedBefore, mostRows, rowsInMemory } from '../engine/archive/archive.js'
import { ROW_BYTES } from '../engine/archive/table.js'
import type { CollectOptions, Retention } from '../engine/garbage/garbage.js'
import type { Shard } from '../engine/shard.js'
import type { Steps } from '../engine/steps.js'
import type { Folds } from './folds.js'
import { isWorthPages } from '../engine/blocks/fold.js'
import { onlyIfResident } from './residency/residency.js'
import type { ShardTable } from './residency/shard-table.js'
import type { Persister } from './write-behind/persister.js'
import type { StateVector } from '../engine/base/state-vector.js'

/** A fold writes at most so many bytes for each that it frees. */
const WRITTEN_PER_FREED = 3
/**
 * A fold writes at most so many bytes for each byte of compacted tombstones that it moves out of
 * memory: while more are being purged, and after that.
 */
const WRITTEN_PER_PAGED = { busy: 8, idle: 128 }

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
    const bytes = collected.liveBytes + mostRows(found.floor.archive) * ROW_BYTES
    const freesDisk = bytes <= (persister.bytesOf(shard) - bytes) * WRITTEN_PER_FREED
    if (freesDisk || freesMemory(found, persister, WRITTEN_PER_PAGED.busy)) folds.soon(shard)
    else folds.grown(shard, 0)
    return collected.dropped
  } finally {
    resume()
  }
}

function freesMemory (found: Shard, persister: Persister, writtenPerPaged: number): boolean {
  const rows = rowsInMemory(found.floor.archive)
  return found.readsPages && persister.isReadBack && isWorthPages(rows, found.limits) &&
    persister.bytesOf(found.shard) <= rows * ROW_BYTES * writtenPerPaged
}

/**
 * Has a resident shard forget the compacted tombstones whose retention has ended, and move the
 * others to disk.
 * @param isIdle whether it has no tombstones to purge in this round
 * @throws StoreError
 */
export function* archiveUpkeep (
  { table, folds, persister }: CollectionParts,
  shard: number,
  { due, before }: Retention,
  isIdle: boolean
): Steps {
  const found = onlyIfResident(table.at(shard))
  if (found === undefined || table.isInSplit(shard) || folds.concerns(shard)) return
  if (hasRowsPurgedBefore(found.floor.archive, due)) {
    const resume = folds.pause(shard)
    try {
      yield* table.whileResident(found, found.forgetting(before))
    } finally {
      resume()
    }
    if (onlyIfResident(table.at(shard)) === found) folds.soon(shard)
  } else if (isIdle && freesMemory(found, persister, WRITTEN_PER_PAGED.idle)) folds.soon(shard)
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
