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
  /** By node, which of its lives was told, and when it is to be told again. */
  const told = new Map<string, { readonly life: number | undefined, readonly dueMs: number }>()
  let pauseMs: number = intervals.aliveLookMs
  const tell = async (node: string): Promise<void> => {
    const [life, nowMs] = [router.incarnationOf(node), ports.clock.monotonicMs()]
    const last = told.get(node)
    if (last !== undefined && last.life === life && nowMs + pauseMs <= last.dueMs) return
    const request = { cache: router.cache, consumerGroup }
    const afterMs = await requests.ask(node, 'alive', request, requests.begin({ signal: ending }))
    told.set(node, { life, dueMs: nowMs + afterMs })
    pauseMs = Math.min(pauseMs, afterMs)
  }
  while (!ending.aborted) {
    const nodes = new Set([...router.topology.allGroups()].flatMap(group => router.holders(group)))
    for (const node of told.keys()) if (!nodes.has(node)) told.delete(node)
    await Promise.allSettled([...nodes].map(tell))
    await pauses.sleep(pauseMs)
  }
}
