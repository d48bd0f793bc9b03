/**
 * Writer summaries (garbage/eras.ts). One replica names the members of a summary in a delta, and
 * every replica merges that. A replica that still has tombstones of the members purges them then. A
 * replica that misses the delta is below the GC horizon of the others, and gets a full resync.
 */
import type { StateVector } from '../base/state-vector.js'
import { dropTombstones } from '../collection/collecting.js'
import { writerSummaryOf, withoutMembers } from '../garbage/eras.js'
import { joinHorizons, NO_HORIZON, type HorizonBounds } from '../garbage/floor.js'
import { idleCheck } from '../garbage/garbage.js'
import type { Limits } from '../limits.js'
import { withDependency } from '../log/premise.js'
import type { ShardState } from '../shard-state.js'

/** The delta for the next writer summary, or null while too few incarnations are retired. */
export function nextWriterSummary (
  { below }: HorizonBounds,
  stateVector: StateVector,
  { membersPerEra }: Limits
): Uint8Array | null {
  if (below.size < membersPerEra) return null
  // Writer summaries have the greatest ids, so the last one is always a member of the next.
  const retired = [...below].filter(([id]) => !stateVector.has(id)).sort(([a], [b]) => b - a)
  if (retired.length < membersPerEra) return null
  return withDependency({ dependency: new Map(retired.slice(0, membersPerEra)), update: null })
}

/**
 * Replaces retired incarnations with their writer summary.
 * @param members the incarnations with their ends, all of which the shard must have seen
 * @returns 'gap' if one of their entries is still needed, because the entry that supersedes it has
 *   not arrived
 */
export function closeWriterSummary (state: ShardState, members: StateVector): 'merged' | 'known' | 'gap' {
  const { log, index, limits, shard } = state
  const writerSummary = writerSummaryOf(members)
  const { known } = state
  if (state.end(writerSummary.id) > 0 && withoutMembers([writerSummary], known).size === known.size) return 'known'
  const left = [...members].flatMap(([incarnation, end]) =>
    log.live(incarnation, 0).filter(({ clock }) => clock < end)
  )
  if (!left.every(idleCheck(index, Infinity, state.now()))) return 'gap'
  if (left.length > 0) {
    dropTombstones(state, left, { stable: members, before: Infinity, forcedBefore: 0 })
    state.report({ type: 'tombstones-collected', shard, dropped: left.length, forced: 0 })
  }
  const below = new Map([[writerSummary.id, writerSummary.height]])
  state.horizon = joinHorizons(state.horizon, { ...NO_HORIZON, below, eras: [writerSummary] }, limits)
  state.forget([...members].filter(([id, end]) => log.end(id) <= end).map(([id]) => id))
  state.report({ type: 'era-closed', shard })
  return 'merged'
}
