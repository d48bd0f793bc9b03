/**
 * Tells the nodes that a consumer runs, so that its group does not expire (SPEC C18). Commits would
 * not do: a consumer of a quiet cache has nothing to commit, and polls do not name their group.
 * All holders are told, and say when they want to hear of it again: twice an hour, as a rule.
 */
import { intervals } from '../../engine/timing.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import { Wake } from './wake.js'

/** Goes on until the consumer ends. It never rejects: the polls tell of nodes that are away. */
export async function keepAlive ({ context, consumerGroup, ending }: ConsumerScope): Promise<void> {
  const { router, requests, ports } = context
  const pauses = new Wake(ports.timers)
  ending.addEventListener('abort', () => pauses.end(), { once: true })
  const tell = async (node: string): Promise<number> => {
    const request = { cache: router.cache, consumerGroup }
    return await requests.ask(node, 'alive', request, requests.begin({ signal: ending }))
  }
  for (let askedMs = Infinity; !ending.aborted;) {
    const holders = [...router.topology.allGroups()].map(group => router.holders(group))
    const told = await Promise.allSettled([...new Set(holders.flat())].map(tell))
    const wishes = told.flatMap(outcome => outcome.status === 'fulfilled' ? [outcome.value] : [])
    if (wishes.length > 0) askedMs = Math.min(intervals.maxCallTimeoutMs, ...wishes)
    const isHeard = wishes.length === told.length && holders.every(({ length }) => length > 0)
    await pauses.sleep(isHeard ? askedMs : Math.min(askedMs, intervals.aliveRetryMs))
  }
}
