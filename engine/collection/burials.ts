/**
 * A purge record lists the tombstones that one step of GC has purged. It is stored among the deltas
 * of its shard, and is never sent to peers. That avoids rewriting a large shard for a few deletes.
 * A shard that is loaded again purges the same tombstones between the same deltas.
 *
 *   purge   format, then for each tombstone: incarnation, clock, time of the purge
 */
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import { PURGE_FORM } from '../log/premise.js'
import type { Entry } from '../record/entry.js'
import type { ShardState } from '../shard-state.js'
import { horizonOf, joinHorizons } from '../garbage/floor.js'
import { isTombstone } from '../garbage/garbage.js'

/**
 * Tombstones, each with the time (in version units) from which its compacted tombstone is retained.
 */
export type Purge = ReadonlyMap<Entry, number>

export function encodePurge (purge: Purge): Uint8Array {
  const writer = ByteWriter.begin()
  writer.byte(PURGE_FORM)
  for (const [{ incarnation, clock }, purgedAt] of purge) {
    writer.count(incarnation)
    writer.count(clock)
    writer.count(Math.floor(purgedAt))
  }
  return writer.end()
}

/** Drops the tombstones, and raises the GC horizon above them. */
export function dropPurged (state: ShardState, purge: Purge): void {
  const added = horizonOf([...purge.keys()], entry => purge.get(entry) ?? 0)
  for (const entry of purge.keys()) state.drop(entry)
  state.settle()
  state.horizon = joinHorizons(state.horizon, added, state.limits)
}

/** @throws RangeError if the bytes end too early */
export function* purgedIn (
  bytes: Uint8Array
): Generator<[incarnation: number, clock: number, buriedAt: number], void> {
  for (const reader = new ByteReader(bytes.subarray(1)); reader.left > 0;) {
    yield [reader.count(), reader.count(), reader.count()]
  }
}

/**
 * Replays a stored purge record.
 * @throws RangeError if the bytes end too early (nothing changed)
 */
export function repeatPurge (state: ShardState, bytes: Uint8Array): void {
  const purge = new Map<Entry, number>()
  for (const [incarnation, clock, purgedAt] of purgedIn(bytes)) {
    state.log.eachLive(incarnation, clock, entry => {
      if (entry.clock === clock && isTombstone(entry)) purge.set(entry, purgedAt)
      return false
    })
  }
  dropPurged(state, purge)
}
