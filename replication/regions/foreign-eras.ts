/**
 * Writer summaries between regions (SPEC R54). Within a cluster a writer summary travels as a
 * delta, and a replica that misses it gets a full resync. Deltas do not cross a region link, and a
 * full resync would send a whole shard over it. So the sender interprets the requester's vector
 * with its own writer summaries, and lists those that the requester lacks.
 */
import { writerSummariesIn, FIRST_WRITER_SUMMARY, join, meet, type StateVector } from '../../engine/base/state-vector.js'
import { membersOf, expandWriterSummaries } from '../../engine/garbage/eras.js'
import { canPatch, type HorizonBounds, type SeenAbove } from '../../engine/garbage/floor.js'

/**
 * How many of its latest writer summaries a requester expands into their members. Each adds about
 * 120 bytes to a vector. A requester with more summaries that the sender lacks gets a full resync.
 */
const EXPANDED_WRITER_SUMMARIES = 16

export interface ReadVector {
  /** The requester's vector, translated to the sender's writer summaries. */
  readonly since: StateVector
  /**
   * The members of each writer summary that the requester lacks and can close, the lowest first.
   */
  readonly lacking: readonly StateVector[]
  /**
   * Whether the requester would get a full resync, but may have seen enough within a writer summary
   * that is unknown here.
   */
  readonly isUnclear: boolean
}

export function readForeignVector ({ known, horizon }: SeenAbove, asked: StateVector): ReadVector {
  const { eras } = horizon
  const since = eras.length === 0 ? asked : join(asked, meet(expandWriterSummaries(eras, asked), known))
  if (!canPatch(horizon, since)) {
    const isUnknown = (id: number): boolean => id >= FIRST_WRITER_SUMMARY && !eras.some(writerSummary => writerSummary.id === id)
    return { since, lacking: [], isUnclear: [...asked.keys()].some(isUnknown) }
  }
  // Two regions may have put the same incarnations into different writer summaries. Having seen the
  // members of a summary does not imply knowing its id, which later summaries refer to.
  const had = writerSummariesIn(asked)
  for (const writerSummary of eras.toReversed()) {
    if (had.has(writerSummary.id)) { for (const [id, end] of membersOf([writerSummary])) had.set(id, end) }
  }
  const lacking = eras.filter(({ id }) => !had.has(id)).map(writerSummary => membersOf([writerSummary]))
  return { since, lacking, isUnclear: false }
}

/** Expands the latest local writer summaries in a vector, for a sender that does not know them. */
export function withLastMembers ({ eras }: HorizonBounds, known: StateVector): StateVector {
  return join(known, membersOf(eras.slice(-EXPANDED_WRITER_SUMMARIES)))
}
