/**
 * The members of a new group have to agree on a start time (SPEC C23). Each has its own `latest`,
 * and of two committed cursors the later one would win. So each member sends its time to a few
 * nodes, and uses the earliest time that any of them has received.
 */
import { settledWithin } from '../../engine/base/settled-within.js'
import type { CallOptions } from '../../engine/calls/call.js'
import type { ConsumerContext } from '../context.js'
import { coordinatorsOf } from './member-beats.js'

/**
 * Never rejects.
 * @param since a time as a version, like the result. Null makes the nodes forget the times they
 *   have received. If a node misses that, the next members merely start too early
 */
export async function agreeOnStartTime (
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
    const answer = await requests.ask(node, 'beginning', request, requests.begin(bounds))
    earliest = Math.min(earliest, answer)
  })
  // Wait fully for the first reply, in case the link is slow, but only briefly for the others.
  await Promise.any(answers).catch(() => {})
  await settledWithin(Promise.allSettled(answers), ports.timers, heartbeatMs)
  return earliest
}
