/**
 * The time at which the members of a new group begin (SPEC C23). Each has a `latest` of its own,
 * and of two cursors the later one would stand. So each tells its time to a few nodes, and takes
 * the earliest that any of these has heard.
 */
import { settledWithin } from '../../engine/base/settled-within.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import { coordinatorsOf } from './member-beats.js'

/** @param since a version-time, as the result is. It never rejects */
export async function sharedBeginning (scope: ConsumerScope, since: number): Promise<number> {
  const { context: { router, requests, pace, ports, limits }, consumerGroup, ending } = scope
  const request = { cache: router.cache, consumerGroup, since }
  const { heartbeatMs, failureTimeoutMs } = pace()
  const bounds = { timeoutMs: Math.ceil(failureTimeoutMs), signal: ending }
  let earliest = since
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
