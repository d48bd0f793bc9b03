/**
 * The time at which the members of a new group begin (SPEC C23). Each has a `latest` of its own,
 * and of two cursors the later one would stand. So each tells its time to a few nodes, and takes
 * the earliest that any of these has heard.
 */
import { settledWithin } from '../../engine/base/settled-within.js'
import type { CallOptions } from '../../engine/calls/call.js'
import type { ConsumerContext } from '../context.js'
import { coordinatorsOf } from './member-beats.js'

/**
 * It never rejects.
 * @param since a version-time, as the result is. Null has the nodes forget what they were told. One
 *   that misses this only lets the next members begin too early
 */
export async function sharedBeginning (
  { router, requests, pace, ports, limits }: ConsumerContext,
  consumerGroup: string,
  since: number | null,
  { signal }: CallOptions
): Promise<number> {
  const request = { cache: router.cache, consumerGroup, since }
  const { heartbeatMs, failureTimeoutMs } = pace()
  const bounds = { timeoutMs: Math.ceil(failureTimeoutMs), ...signal && { signal } }
  let earliest = since ?? 0
  const nodes = coordinatorsOf(router, consumerGroup).slice(0, limits.maxBeginningNodes)
  const answers = nodes.map(async node => {
    const told = await requests.ask(node, 'beginning', request, requests.begin(bounds))
    earliest = Math.min(earliest, told)
  })
  // A slow link is waited for, and one silent node is not.
  await Promise.any(answers).catch(() => {})
  await settledWithin(Promise.allSettled(answers), ports.timers, heartbeatMs)
  return earliest
}
