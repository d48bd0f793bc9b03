import type { Write } from '../../engine/write/write.js'
import { isInSync, type Phase } from '../membership/phase-names.js'

/**
 * Whether a replica in this phase accepts the write. One that is still fetching refuses operations
 * and old events.
 *
 * The meaning of an operation depends on the entries that the replica has seen: an increment might
 * land in an epoch that has ended, and a removal would find nothing to remove. Such a replica also
 * lacks the GC horizon, which is the only trace of the deletes that supersede an old event.
 * @param oldest the version below which an event is old
 */
export function acceptsWrite (phase: Phase | undefined, write: Write, oldest: number): boolean {
  const { operations, version, stamp, takesForgotten, row } = write
  const isOld = version < oldest && version !== stamp && row.shape.set > 0 &&
    takesForgotten !== true
  return phase !== undefined && (isInSync(phase) || (operations === undefined && !isOld))
}
