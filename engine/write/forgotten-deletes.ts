/**
 * Events that may be older than a delete of which only the sketch is left (SPEC E28). The shard
 * cannot tell whether such an event would count. So it refuses the event, unless the caller has
 * said that no such delete is to be expected.
 *
 * An event is in doubt if it sets a field that has no value: it could bring back what was deleted.
 */
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { EventTooOldError } from '../errors.js'
import type { ShardState } from '../shard-state.js'
import { mayRevive } from './late-writes.js'
import type { Write } from './write.js'

/** @throws EventTooOldError */
export function assertNotForgotten ({ index, floor }: ShardState, write: Write): void {
  const { key, version, takesForgotten } = write
  if (floor.sketch.cells.length === 0 || version > floor.forgotten || takesForgotten === true) {
    return
  }
  const field = mayRevive(index.get(key), write, floor)
  if (field !== undefined) throw new EventTooOldError(key, field, version / VERSION_UNITS_PER_MS)
}
