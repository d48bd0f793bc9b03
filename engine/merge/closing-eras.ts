/**
 * How a shard closes an era (garbage/eras.ts). One replica names the members in a delta, and each
 * replica merges that. Those that have yet to drop the tombstones of the members do it now. A
 * replica that misses the delta lies below the floor of the others, and is reset.
 */
import type { StateVector } from '../base/state-vector.js'
import { dropTombstones } from '../collection/collecting.js'
import { eraOf, withoutMembers } from '../garbage/eras.js'
import { joinFloors, NO_FLOOR, type FloorMarks } from '../garbage/floor.js'
import { idleCheck } from '../garbage/garbage.js'
import type { Limits } from '../limits.js'
import { withPremise } from '../log/premise.js'
import type { ShardState } from '../shard-state.js'

/** The delta of the next era; null while too few incarnations are retired. */
export function nextEra (
  { below }: FloorMarks,
  stateVector: StateVector,
  { membersPerEra }: Limits
): Uint8Array | null {
  if (below.size < membersPerEra) return null
  // Eras have the greatest ids, so the last one is always a member of the next.
  const retired = [...below].filter(([id]) => !stateVector.has(id)).sort(([a], [b]) => b - a)
  if (retired.length < membersPerEra) return null
  return withPremise({ premise: new Map(retired.slice(0, membersPerEra)), update: null })
}

/**
 * @param members which the shard has seen
 * @returns `gap` where an entry of them is still needed: the one that supersedes it has yet to come
 */
export function closeEra (state: ShardState, members: StateVector): 'merged' | 'known' | 'gap' {
  const { log, index, limits, shard } = state
  const era = eraOf(members)
  const { known } = state
  if (state.end(era.id) > 0 && withoutMembers([era], known).size === known.size) return 'known'
  const left = [...members].flatMap(([incarnation, end]) =>
    log.live(incarnation, 0).filter(({ clock }) => clock < end)
  )
  if (!left.every(idleCheck(index, Infinity, state.now()))) return 'gap'
  if (left.length > 0) {
    dropTombstones(state, left, { stable: members, before: Infinity, forcedBefore: 0 })
    state.report({ type: 'tombstones-collected', shard, dropped: left.length, forced: 0 })
  }
  const below = new Map([[era.id, era.height]])
  state.floor = joinFloors(state.floor, { ...NO_FLOOR, below, eras: [era] }, limits)
  state.forget([...members].filter(([id, end]) => log.end(id) <= end).map(([id]) => id))
  state.report({ type: 'era-closed', shard })
  return 'merged'
}
