/**
 * A burial says which tombstones a step of a collection has dropped. It rests among the deltas of
 * its shard, and never travels. So a few deletes do not make a large shard be stored anew.
 *
 *   burial   form, then for each tombstone: incarnation, clock, when it was buried
 *
 *   invariants   a shard that is read back drops the same tombstones between the same deltas
 */
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import { BURIAL_FORM } from '../log/premise.js'
import type { Entry } from '../record/entry.js'
import type { ShardState } from '../shard-state.js'
import { floorOf, joinFloors } from '../garbage/floor.js'
import { isMute } from '../garbage/garbage.js'

/** Tombstones, each with the version-time from which its grave is remembered. */
export type Burial = ReadonlyMap<Entry, number>

export function encodeBurial (burial: Burial): Uint8Array {
  const writer = ByteWriter.begin()
  writer.byte(BURIAL_FORM)
  for (const [{ incarnation, clock }, buriedAt] of burial) {
    writer.count(incarnation)
    writer.count(clock)
    writer.count(Math.floor(buriedAt))
  }
  return writer.end()
}

/** Drops the tombstones, and raises the floor above them. */
export function dropBuried (state: ShardState, burial: Burial): void {
  const dug = floorOf([...burial.keys()], entry => burial.get(entry) ?? 0)
  for (const entry of burial.keys()) state.drop(entry)
  state.settle()
  state.floor = joinFloors(state.floor, dug, state.limits)
}

/** @throws RangeError when the bytes end too early */
export function* buriedIn (
  bytes: Uint8Array
): Generator<[incarnation: number, clock: number, buriedAt: number], void> {
  for (const reader = new ByteReader(bytes.subarray(1)); reader.left > 0;) {
    yield [reader.count(), reader.count(), reader.count()]
  }
}

/**
 * Repeats a burial that was stored.
 * @throws RangeError when the bytes end too early (nothing changed)
 */
export function repeatBurial (state: ShardState, bytes: Uint8Array): void {
  const burial = new Map<Entry, number>()
  for (const [incarnation, clock, buriedAt] of buriedIn(bytes)) {
    state.log.eachLive(incarnation, clock, entry => {
      if (entry.clock === clock && isMute(entry)) burial.set(entry, buriedAt)
      return false
    })
  }
  dropBuried(state, burial)
}
