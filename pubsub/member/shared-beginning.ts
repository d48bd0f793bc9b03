/**
 * The time at which the members of a new group begin (SPEC C23). Each has a `latest` of its own,
 * and of two cursors the later one would stand. So each tells its time to a few nodes, and takes
 * the earliest that any of these has heard.
 */
import type { ConsumerScope } from '../consumer-state/scope.js'
import { coordinatorsOf } from './member-beats.js'

/** Two members have one of them in common, also where one node is silent to each. */
const NODES = 3

/** @param since a version-time, as the result is. It never rejects */
export async function sharedBeginning (scope: ConsumerScope, since: number): Promise<number> {
  const { context: { router, requests, pace }, consumerGroup, ending } = scope
  const request = { cache: router.cache, consumerGroup, since }
  const bounds = { timeoutMs: Math.ceil(pace().heartbeatMs), signal: ending }
  const answers = await Promise.allSettled(
    coordinatorsOf(router, consumerGroup).slice(0, NODES)
      .map(async node => await requests.ask(node, 'beginning', request, requests.begin(bounds)))
  )
  return Math.min(since, ...answers.flatMap(it => it.status === 'fulfilled' ? it.value : []))
}
