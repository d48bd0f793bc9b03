/**
 * How a shard drops tombstones that no replica and no consumer needs any more, and incarnations
 * that own nothing live. Its GC horizon is raised above all that it drops. See garbage.ts.
 */
import { joinHorizons, NO_HORIZON } from '../garbage/floor.js'
import { writtenAt, idleCheck, isStable, mayBePurged,
  type CollectOptions } from '../garbage/garbage.js'
import type { Entry } from '../record/entry.js'
import type { ShardState } from '../shard-state.js'
import type { StateVector } from '../base/state-vector.js'
import { weightOfEntry } from '../log/walking.js'
import type { Steps } from '../steps.js'
import { flush } from '../write/flushing.js'
import { dropPurged, encodePurge, type Purge } from './burials.js'
import { findPurgeable, type PurgeCandidates } from './survey.js'

export interface GcResult extends Pick<PurgeCandidates, 'liveBytes'> {
  readonly dropped: number
}

/**
 * Purges tombstones in steps. The shard may change between two steps, and the caller may stop
 * early.
 * @param onPurge receives the purge record of each step, for the store
 */
export function* collectTombstones (
  state: ShardState,
  options: CollectOptions,
  onPurge?: (bytes: Uint8Array) => void
): Steps<GcResult> {
  flush(state)
  const { found, liveBytes } = yield* findPurgeable(state, options)
  let [dropped, forced] = [0, 0]
  try {
    for (let at = 0; at < found.length;) {
      if (at > 0) yield
      flush(state)
      const [some, now]: [Entry[], number] = [[], state.now()]
      const isIdle = idleCheck(state.table, options.before, now)
      for (let left = state.limits.maxItemsPerStep; left > 0 && at < found.length; at++) {
        const entry = found[at] as Entry
        left -= weightOfEntry(entry)
        if (!entry.live || !isIdle(entry) || options.spared?.has(entry.key) === true) continue
        if (mayBePurged(entry, options, now)) some.push(entry)
      }
      if (some.length === 0) continue
      const purge = dropTombstones(state, some, options)
      onPurge?.(encodePurge(purge))
      dropped += purge.size
      forced += some.filter(entry => !isStable(entry, options)).length
    }
  } finally {
    const { shard } = state
    if (dropped > 0) state.report({ type: 'tombstones-collected', shard, dropped, forced })
  }
  return { dropped, liveBytes }
}

/** @param dropped tombstones that passed `idleCheck` */
export function dropTombstones (
  state: ShardState,
  dropped: readonly Entry[],
  options: CollectOptions
): Purge {
  const now = state.now()
  // A replica that has not seen a tombstone needs its compacted form, however old the tombstone is.
  // So its retention starts now.
  const purgedAt = (entry: Entry): number =>
    Math.max(writtenAt(entry, now), isStable(entry, options) ? 0 : now)
  const purge = new Map(dropped.map(entry => [entry, purgedAt(entry)]))
  dropPurged(state, purge)
  return purge
}

/**
 * Removes incarnations without live entries from the state vector.
 * @returns their ids
 */
export function retireIncarnations (
  state: ShardState,
  stable: StateVector,
  inUse: ReadonlySet<number>
): number[] {
  const { log } = state
  const retired: number[] = []
  for (const [incarnation, end] of log.stateVector) {
    if (inUse.has(incarnation) || (stable.get(incarnation) ?? 0) < end) continue
    if (log.hasLive(incarnation)) continue
    retired.push(incarnation)
  }
  if (retired.length === 0) return retired
  state.horizon = joinHorizons(state.horizon, {
    ...NO_HORIZON,
    below: new Map(retired.map(incarnation => [incarnation, log.end(incarnation)]))
  }, state.limits)
  state.forget(retired)
  state.report({ type: 'incarnations-retired', shard: state.shard, count: retired.length })
  return retired
}
