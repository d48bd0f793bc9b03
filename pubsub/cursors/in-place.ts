/** A join keeps the cursor that is further on. So a group goes back only in a new generation. */
import { comparePositions, inGeneration, mayLackDeletes, type Cursor } from '../../engine/cursor.js'

/** The cursor, in a generation in which its commit takes the place of the one that stands. */
export function inPlaceOf (cursor: Cursor, standing: Cursor | undefined): Cursor {
  if (standing === undefined || standing.generation < cursor.generation) return cursor
  const wouldStay = comparePositions(standing, cursor) > 0 || mayLackDeletes(standing)
  return inGeneration(cursor, standing.generation + Number(wouldStay))
}
