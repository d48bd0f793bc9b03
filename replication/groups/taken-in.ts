/** The writes that a replica takes while it is still fetching. */
import type { Write } from '../../engine/write/write.js'
import { isProven, type Phase } from '../membership/phase-names.js'

/**
 * Whether a holder takes the write in this phase. The meaning of an operation depends on the
 * entries that its replica has seen: on a replica that is still fetching, an increment might belong
 * to an epoch that has ended, and a removal would find nothing to remove. Such a replica also lacks
 * the floor, which alone knows of the deletes that end an old event.
 * @param oldest the version below which an event is old
 */
export function isTakenIn (phase: Phase | undefined, write: Write, oldest: number): boolean {
  const { operations, version, stamp, takesForgotten, row } = write
  const isOld = version < oldest && version !== stamp && row.shape.set > 0 &&
    takesForgotten !== true
  return phase !== undefined && (isProven(phase) || (operations === undefined && !isOld))
}
