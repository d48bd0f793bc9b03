/**
 * How a shard drops tombstones that no replica and no consumer needs any more, and incarnations
 * that own nothing live. Its floor is raised above all that it drops. See garbage.ts.
 */
import { joinFloors, NO_FLOOR } from '../garbage/floor.js'
import { writtenAt, idleCheck, isStable, mayBePurged,
  type CollectOptions } from '../garbage/garbage.js'
import type { Entry } from '../record/entry.js'
import type { ShardState } from '../shard-state.js'
import type { StateVector } from '../base/state-vector.js'
import { weightOfEntry } from '../log/walking.js'
import type { Steps } from '../steps.js'
import { flush } from '../write/flushing.js'
import { dropBuried, encodeBurial, type Burial } from './burials.js'
import { survey, type Survey } from './survey.js'

export interface Collected extends Pick<Survey, 'liveBytes'> {
  readonly dropped: number
}

/**
 * Drops tombstones. The shard may change between two steps, and the rest may be left out.
 * @param onBurial takes the bytes that a store needs of a step
 */
export function* collectTombstones (
  state: ShardState,
  options: CollectOptions,
  onBurial?: (bytes: Uint8Array) => void
): Steps<Collected> {
  flush(state)
  const { found, liveBytes } = yield* survey(state, options)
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
      const burial = dropTombstones(state, some, options)
      onBurial?.(encodeBurial(burial))
      dropped += burial.size
      forced += some.filter(entry => !isStable(entry, options)).length
    }
  } finally {
    const { shard } = state
    if (dropped > 0) state.report({ type: 'tombstones-collected', shard, dropped, forced })
  }
  return { dropped, liveBytes }
}

/** @param dropped entries that are idle */
export function dropTombstones (
  state: ShardState,
  dropped: readonly Entry[],
  options: CollectOptions
): Burial {
  const now = state.now()
  // A replica that has not seen a tombstone needs its grave, however long the tombstone has waited.
  const buriedAt = (entry: Entry): number =>
    Math.max(writtenAt(entry, now), isStable(entry, options) ? 0 : now)
  const burial = new Map(dropped.map(entry => [entry, buriedAt(entry)]))
  dropBuried(state, burial)
  return burial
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
    if (log.hasLive(incarnation)) continue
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
