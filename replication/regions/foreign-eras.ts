/**
 * Eras between regions (SPEC R54). Within a cluster an era travels as a delta, and a replica that
 * misses it is reset. No delta crosses a link, and a reset would send a whole shard over it. So a
 * sender reads the asker's vector by its own eras, and names those that the asker lacks.
 */
import { erasIn, FIRST_ERA, join, meet, type StateVector } from '../../engine/base/state-vector.js'
import { membersOf, spelledOut } from '../../engine/garbage/eras.js'
import { canPatch, type FloorMarks, type SeenAbove } from '../../engine/garbage/floor.js'

/**
 * The last eras whose members an asker names. Each adds about 120 bytes to a vector. An asker with
 * more eras that the sender lacks is reset.
 */
const SPELLED_ERAS = 16

export interface ReadVector {
  /** The asker's vector, in the words of the sender. */
  readonly since: StateVector
  /** The members of each era that the asker lacks and can close, the lowest first. */
  readonly lacking: readonly StateVector[]
  /** Whether it would be reset, and may have seen enough within an era that is unknown here. */
  readonly isUnclear: boolean
}

export function readForeignVector ({ known, floor }: SeenAbove, asked: StateVector): ReadVector {
  const { eras } = floor
  const since = eras.length === 0 ? asked : join(asked, meet(spelledOut(eras, asked), known))
  if (!canPatch(floor, since)) {
    const isUnknown = (id: number): boolean => id >= FIRST_ERA && !eras.some(era => era.id === id)
    return { since, lacking: [], isUnclear: [...asked.keys()].some(isUnknown) }
  }
  // Two regions may have put the same lives into different eras. To have seen the members of one
  // is not to know its id, which later eras name.
  const had = erasIn(asked)
  for (const era of eras.toReversed()) {
    if (had.has(era.id)) { for (const [id, end] of membersOf([era])) had.set(id, end) }
  }
  const lacking = eras.filter(({ id }) => !had.has(id)).map(era => membersOf([era]))
  return { since, lacking, isUnclear: false }
}

/** A vector for a sender that lacks the last eras here. */
export function withLastMembers ({ eras }: FloorMarks, known: StateVector): StateVector {
  return join(known, membersOf(eras.slice(-SPELLED_ERAS)))
}
