import { covers } from '../../engine/base/state-vector.js'
import { comparePositions, inGeneration, isStart, mayLackDeletes,
  type Cursor } from '../../engine/cursor.js'

/**
 * Returns the cursor in a generation in which committing it replaces the stored one. A join keeps
 * the more advanced cursor, so a group can move back only in a new generation.
 */
export function replacingCursor (cursor: Cursor, stored: Cursor | undefined): Cursor {
  if (stored === undefined || stored.generation < cursor.generation) return cursor
  // A join also keeps the lower GC horizon, and the deletes between the two would reset the reader.
  const lowersHorizon = !isStart(stored) && !covers(stored.horizon, cursor.horizon)
  const wouldStay = comparePositions(stored, cursor) > 0 || mayLackDeletes(stored) ||
    lowersHorizon || (isStart(cursor) && !isStart(stored))
  return inGeneration(cursor, stored.generation + Number(wouldStay))
}
