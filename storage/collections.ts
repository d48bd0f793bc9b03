/**
 * Tombstone GC for one shard (SPEC S13). Each step is stored as a purge record in the delta log.
 * The shard is compacted afterwards only if that frees enough space.
 *
 * Invariant: no compaction of the shard is running while its tombstones are purged.
 */
import { hasRowsPurgedBefore, mostRows, rowsInMemory } from '../engine/archive/archive.js'
import { ROW_BYTES } from '../engine/archive/table.js'
import type { CollectOptions, Retention } from '../engine/garbage/garbage.js'
import type { Shard } from '../engine/shard.js'
import type { Steps } from '../engine/steps.js'
import type { CompactionScheduler } from './folds.js'
import { isWorthPages } from '../engine/blocks/fold.js'
import { onlyIfResident } from './residency/residency.js'
import type { ShardTable } from './residency/shard-table.js'
import type { Persister } from './write-behind/persister.js'
import type { StateVector } from '../engine/base/state-vector.js'

/** A compaction may write at most this many bytes for each byte that it frees. */
const WRITTEN_PER_FREED = 3
/**
 * A compaction may write at most this many bytes for each byte of compacted tombstones that it
 * moves out of memory: `busy` while more tombstones are being purged, and `idle` afterwards.
 */
const WRITTEN_PER_PAGED = { busy: 8, idle: 128 }

export interface TombstoneGcParts {
  readonly table: ShardTable
  readonly compactions: CompactionScheduler
  readonly persister: Persister
}

/**
 * Purges tombstones in steps, and stops early if the shard leaves memory. A caller that abandons
 * the steps must call `return`.
 * @returns how many tombstones were purged; 0 if it stopped early
 * @throws ColdShardError
 */
export function* purgingTombstones (
  { table, compactions, persister }: TombstoneGcParts,
  shard: number,
  options: CollectOptions
): Steps<number> {
  if (table.isInSplit(shard)) return 0 // the parent's cursors already belong to its children
  if (compactions.isUnderWay(shard)) {
    compactions.hurry(shard)
    return 0 // the next round tries again
  }
  const found = table.withRecords(shard)
  if (found === undefined) return 0
  const resume = compactions.pause(shard)
  try {
    const steps = found.collecting(options, purge => persister.delta(shard, purge))
    const collected = yield* table.whileResident(found, steps)
    if (collected === undefined || collected.dropped === 0) return 0
    const bytes = collected.liveBytes + mostRows(found.horizon.archive) * ROW_BYTES
    const freesDisk = bytes <= (persister.bytesOf(shard) - bytes) * WRITTEN_PER_FREED
    if (freesDisk || freesMemory(found, persister, WRITTEN_PER_PAGED.busy)) compactions.soon(shard)
    else compactions.grown(shard, 0)
    return collected.dropped
  } finally {
    resume()
  }
}

function freesMemory (found: Shard, persister: Persister, writtenPerPaged: number): boolean {
  const rows = rowsInMemory(found.horizon.archive)
  return found.readsPages && persister.isReadBack && isWorthPages(rows, found.limits) &&
    persister.bytesOf(found.shard) <= rows * ROW_BYTES * writtenPerPaged
}

/**
 * Removes a resident shard's compacted tombstones whose retention has ended, and moves the others
 * to disk.
 * @param isIdle whether the shard has no tombstones to purge in this round
 * @throws StoreError
 */
export function* archiveMaintenance (
  { table, compactions, persister }: TombstoneGcParts,
  shard: number,
  { due, before }: Retention,
  isIdle: boolean
): Steps {
  const found = onlyIfResident(table.at(shard))
  if (found === undefined || table.isInSplit(shard) || compactions.isPending(shard)) return
  if (hasRowsPurgedBefore(found.horizon.archive, due)) {
    const resume = compactions.pause(shard)
    try {
      yield* table.whileResident(found, found.forgetting(before))
    } finally {
      resume()
    }
    if (onlyIfResident(table.at(shard)) === found) compactions.soon(shard)
  } else if (isIdle && freesMemory(found, persister, WRITTEN_PER_PAGED.idle)) compactions.soon(shard)
}

/**
 * Removes from a shard's state vector the incarnations that have no live entries, and whose entries
 * every replica has seen.
 * @returns whether there were any
 */
export function retireIncarnations (
  table: ShardTable,
  compactions: CompactionScheduler,
  shard: number,
  stable: StateVector,
  inUse: ReadonlySet<number>
): boolean {
  if (compactions.isUnderWay(shard) || table.isSpilled(shard) || table.isInSplit(shard)) return false
  const retired = table.withRecords(shard)?.retire(stable, inUse) ?? []
  if (retired.length > 0) compactions.soon(shard)
  return retired.length > 0
}
