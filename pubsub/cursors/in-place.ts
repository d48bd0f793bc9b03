/** A join keeps the cursor that is further on. So a group goes back only in a new generation. */
import { covers } from '../../engine/base/state-vector.js'
import { comparePositions, inGeneration, isStart, mayLackDeletes,
  type Cursor } from '../../engine/cursor.js'

/** The cursor, in a generation in which its commit takes the place of the one that stands. */
export function inPlaceOf (cursor: Cursor, standing: Cursor | undefined): Cursor {
  if (standing === undefined || standing.generation < cursor.generation) return cursor
  // A join keeps the lower floor too, and the reader would be reset by the deletes between the two.
  const lowersFloor = !isStart(standing) && !covers(standing.floor, cursor.floor)
  const wouldStay = comparePositions(standing, cursor) > 0 || mayLackDeletes(standing) ||
    lowersFloor || (isStart(cursor) && !isStart(standing))
  return inGeneration(cursor, standing.generation + Number(wouldStay))
}
