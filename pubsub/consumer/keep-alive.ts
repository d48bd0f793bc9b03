/**
 * Tells the nodes that a consumer runs, so that its group does not expire (SPEC C18). Commits would
 * not do: a consumer of a quiet cache has nothing to commit, and polls do not name their group.
 * All holders are told, as often as their heartbeats ask for it: twice an hour, as a rule.
 */
import { intervals } from '../../engine/timing.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import { Wake } from './wake.js'

/** Goes on until the consumer ends. It never rejects: the polls tell of nodes that are away. */
export async function keepAlive ({ context, consumerGroup, ending }: ConsumerScope): Promise<void> {
  const { router, requests, ports } = context
  const pauses = new Wake(ports.timers)
  ending.addEventListener('abort', () => pauses.end(), { once: true })
  const request = { cache: router.cache, consumerGroup }
  // Its question for the cursors of its group says the same.
  let toldMs = ports.clock.monotonicMs()
  const lookMs = (): number => Math.min(router.aliveMs, intervals.aliveLookMs)
  for (;;) {
    await pauses.sleep(lookMs())
    if (ending.aborted) return
    const nowMs = ports.clock.monotonicMs()
    if (nowMs + lookMs() <= toldMs + router.aliveMs) continue
    const holders = [...router.topology.allGroups()].map(group => router.holders(group))
    const outcomes = await Promise.allSettled(
      [...new Set(holders.flat())].map(async node =>
        await requests.ask(node, 'alive', request, requests.begin({ signal: ending }))
      )
    )
    const isHeard = outcomes.every(({ status }) => status === 'fulfilled')
    if (isHeard && holders.every(({ length }) => length > 0)) toldMs = nowMs
  }
}
