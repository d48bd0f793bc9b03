/**
 * Shards that are cold without a store that could read them: a row is taken from the shard in
 * memory, and then stands in its place.
 */
import { NO_HORIZON } from '../../engine/tombstones/horizon.js'
import { digestOf } from '../../engine/base/state-vector.js'
import type { ColdShard } from '../../storage/residency.js'
import { ShardSet } from '../../storage/shard-set.js'

/** The row of a shard with nothing in it, and what a test sets of it. */
export function coldRow (shard: number, parts: Partial<ColdShard> = {}): ColdShard {
  const stateVector = parts.stateVector ?? new Map<number, number>()
  return {
    shard,
    stateVector,
    known: stateVector,
    digest: digestOf(stateVector),
    horizon: NO_HORIZON,
    counts: { records: 0, liveEntries: 0, deadEntries: 0 },
    newestVersion: 0,
    oldestTombstone: Infinity,
    nextExpiry: Infinity,
    ...parts
  }
}

/** Takes a shard out of memory. @returns its row, which says what the shard said */
export function cool (
  shards: ShardSet,
  shard: number,
  parts: Partial<ColdShard> = {}
): ColdShard {
  const found = shards.open(shard)
  found.flush()
  const row = coldRow(shard, {
    stateVector: new Map(found.stateVector),
    known: new Map(found.known),
    digest: found.digest,
    horizon: found.horizon,
    counts: {
      records: found.countRecords(),
      liveEntries: found.liveEntries,
      deadEntries: found.deadEntries
    },
    ...parts
  })
  shards.table.cool(row)
  return row
}

/** For answers that come at once, because no shard of the test is spilled. */
export function withoutWaiting<Args extends unknown[], T> (
  answer: (...args: Args) => T | Promise<T>
): (...args: Args) => T {
  return (...args) => {
    const given = answer(...args)
    if (given instanceof Promise) throw new Error('the answer has waited')
    return given
  }
}

/** For doubles of a ShardSet. */
export const NEVER_SPILLED = {
  isSpilled: () => false,
  isOversize: () => false,
  takesAtOnce: () => true,
  isInSplit: () => false,
  materializer: { fallBehind: () => {} },
  ...Object.fromEntries(
    (['withShard', 'withEachShard', 'during', 'withCursors', 'assertCapacity'] as const)
      .map(name => [name, ShardSet.prototype[name].bind({})])
  )
}
