/**
 * How a shard drops tombstones that no replica and no consumer needs any more, and incarnations
 * that own nothing live. Its floor is raised above all that it drops. See garbage.ts.
 */
import { floorOf, joinFloors, NO_FLOOR } from './floor.js'
import { collectable, writtenAt, type CollectOptions } from './garbage.js'
import type { Entry } from '../record/entry.js'
import type { ShardState } from '../shard-state.js'
import type { StateVector } from '../base/state-vector.js'

/** Drops tombstones. @returns how many */
export function collectTombstones (state: ShardState, options: CollectOptions): number {
  const dropped = collectable(state.index, options, state.now())
  dropTombstones(state, dropped, options)
  return dropped.length
}

/** @param dropped entries that are collectable with these options */
export function dropTombstones (
  state: ShardState,
  dropped: readonly Entry[],
  options: CollectOptions
): void {
  if (dropped.length === 0) return
  const now = state.now()
  const isForced = ({ incarnation, clock }: Entry): boolean =>
    clock >= (options.stable.get(incarnation) ?? 0)
  // A replica that has not seen a tombstone needs its grave, however long the tombstone has waited.
  const dug = floorOf(dropped, entry => Math.max(writtenAt(entry, now), isForced(entry) ? now : 0))
  state.floor = joinFloors(state.floor, dug, state.limits, options.memory)
  const forced = dropped.filter(isForced).length
  for (const entry of dropped) state.drop(entry)
  state.report({
    type: 'tombstones-collected',
    shard: state.shard,
    dropped: dropped.length,
    forced
  })
  state.settle()
}

/** Takes incarnations that own nothing live out of the state vector. @returns their ids */
export function retireIncarnations (
  state: ShardState,
  stable: StateVector,
  inUse: ReadonlySet<number>
): number[] {
  const { log } = state
  const retired: number[] = []
  for (const [incarnation, end] of log.stateVector) {
    if (inUse.has(incarnation) || (stable.get(incarnation) ?? 0) < end) continue
    if (log.current.hasLive(incarnation)) continue
    retired.push(incarnation)
  }
  if (retired.length === 0) return retired
  state.floor = joinFloors(state.floor, {
    ...NO_FLOOR,
    below: new Map(retired.map(incarnation => [incarnation, log.end(incarnation)]))
  }, state.limits)
  state.forget(retired)
  state.report({ type: 'incarnations-retired', shard: state.shard, count: retired.length })
  return retired
}
