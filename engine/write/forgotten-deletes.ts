/**
 * Events that may be older than a delete of which only the sketch is left (SPEC E28). If such an
 * event sets a field that has no value, it could revive what was deleted, and the shard cannot
 * tell. So it refuses the event, unless the caller has said that no such delete is expected.
 */
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { EventTooOldError } from '../errors.js'
import type { ShardState } from '../shard-state.js'
import { mayRevive } from './late-writes.js'
import type { Write } from './write.js'

/** @throws EventTooOldError */
export function assertNotForgotten ({ index, horizon }: ShardState, write: Write): void {
  const { key, version, takesForgotten } = write
  if (horizon.sketch.cells.length === 0 || version > horizon.forgotten || takesForgotten === true) {
    return
  }
  const field = mayRevive(index.get(key), write, horizon)
  if (field !== undefined) throw new EventTooOldError(key, field, version / VERSION_UNITS_PER_MS)
}
