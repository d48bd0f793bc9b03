/** Monitoring: describes consumer groups periodically, with the trend of their lag (SPEC C27). */
import type { CallOptions } from '../../engine/calls/call.js'
import { onAbort } from '../../engine/calls/on-abort.js'
import { Wake } from '../consumer/wake.js'
import type { ConsumerContext } from '../context.js'
import { describeGroup, type DescribedGroup } from './describe-group.js'
import { LagTrend } from './lag-trend.js'
import { listGroups } from './list-groups.js'

export interface MonitorOptions extends CallOptions {
  /** The consumer groups to monitor. Default: all groups that exist at each measurement. */
  readonly groups?: readonly string[]
  /** The pause between two measurements, in milliseconds from 1 up. Default: 10,000. */
  readonly everyMs?: number
}

export interface MonitoredGroup extends DescribedGroup {
  /**
   * How fast the lag grew over the last minute, or since the previous measurement if that is longer
   * ago. Null at the first measurement, and at the first one after a pause, a resume or a change of
   * members.
   */
  readonly keysPerSecond: number | null
  /**
   * The time span that `keysPerSecond` covers. A span of a few seconds may reflect just one commit.
   */
  readonly trendMs: number
  /**
   * The estimated time until the lag is zero. Null if there is no trend yet, or the lag is not
   * shrinking.
   */
  readonly catchUpMs: number | null
}

/**
 * For each placement group with unread keys: the committed position, and when it was first
 * measured.
 */
type Stalls = Map<number, { readonly position: number, readonly sinceMs: number }>

/**
 * By consumer group. Kept outside the monitor, because a monitor ends at its first failed
 * measurement.
 */
const stallsOf = new WeakMap<ConsumerContext, Map<string, Stalls>>()

/**
 * @param ends aborting any of these signals ends the iteration
 * @throws the errors of describeGroup
 */
export async function* monitorGroups (
  context: ConsumerContext,
  { groups, everyMs, ...bounds }: MonitorOptions & { readonly everyMs: number },
  ends: readonly AbortSignal[]
): AsyncGenerator<MonitoredGroup[], void, undefined> {
  const { clock, timers } = context.ports
  const ending = new AbortController()
  const listeners = ends.map(each => onAbort(each, () => ending.abort()))
  const pauses = new Wake(timers)
  onAbort(ending.signal, () => pauses.end())
  const options = { ...bounds, signal: ending.signal }
  const isOver = (): boolean => ends.some(({ aborted }) => aborted)
  const known = stallsOf.get(context) ?? new Map<string, Stalls>()
  stallsOf.set(context, known)
  let last = new Map<string, LagTrend>()
  try {
    while (!isOver()) {
      const [before, all] = [last, [] as MonitoredGroup[]]
      last = new Map()
      for (const name of groups ?? (await listGroups(context, options)).map(it => it.name)) {
        const [begunMs, stalls] = [clock.monotonicMs(), new Map() as Stalls]
        let stalledMs = 0
        const found = await describeGroup(context, name, options, (group, position) => {
          const stall = known.get(name)?.get(group)
          const isStalled = stall?.position === position
          if (isStalled) stalledMs = Math.max(stalledMs, Math.floor(begunMs - stall.sinceMs))
          stalls.set(group, isStalled ? stall : { position, sinceMs: clock.monotonicMs() })
        })
        if (stalls.size > 0) known.set(name, stalls)
        else known.delete(name)
        if (found === undefined) continue
        const [{ keys, ageMs }, atMs] = [found.lag, clock.monotonicMs()]
        // Each overwrite resets the age of a key, even if the group reads nothing, so the stall
        // counts too.
        const lag = { ...found.lag, ageMs: Math.max(ageMs, stalledMs) }
        const samples = before.get(name) ?? new LagTrend()
        last.set(name, samples)
        const trend = samples.add(keys, atMs, `${found.pausedShards} ${found.members?.length}`)
        const growth = trend.keysPerSecond ?? 0
        const catchUpMs = keys === 0 ? 0 : growth < 0 ? Math.ceil(keys / -growth * 1000) : null
        all.push({ ...found, lag, ...trend, catchUpMs })
      }
      for (const name of groups === undefined ? known.keys() : []) {
        if (!last.has(name)) known.delete(name)
      }
      yield all
      await pauses.sleep(everyMs)
    }
  } catch (error) {
    if (!isOver()) throw error
  } finally {
    for (const remove of listeners) remove()
  }
}
