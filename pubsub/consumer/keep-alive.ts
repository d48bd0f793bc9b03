/**
 * Notifies the nodes that a consumer is running, so that its group does not expire (SPEC C18).
 * Commits are not enough, because a consumer of a quiet cache has nothing to poll or commit. All
 * replicas are notified, as often as their heartbeats request, which is normally twice an hour.
 */
import { intervals } from '../../engine/timing.js'
import { Wake } from './wake.js'
import type { Ports } from '../../engine/ports.js'
import type { Router } from '../../replication/membership/router.js'
import type { RequestSlots } from '../consumer-state/asking-slots.js'
import type { RequestClient } from '../requests/ask/request-client.js'

export interface KeepAliveOptions {
  readonly router: Router
  readonly requests: RequestClient
  readonly ports: Ports
  readonly slots: RequestSlots
}

/** One loop for all consumers of a group in this process. */
export class KeepAlive {
  readonly #options: KeepAliveOptions
  readonly #groups = new Map<string, { consumers: number, readonly ending: AbortController }>()

  constructor (options: KeepAliveOptions) {
    this.#options = options
  }

  /** @returns a function to call once, when the consumer ends */
  begin (consumerGroup: string): () => void {
    const group = this.#groups.get(consumerGroup) ?? { consumers: 0, ending: new AbortController() }
    this.#groups.set(consumerGroup, group)
    if (group.consumers++ === 0) void keepAlive(this.#options, consumerGroup, group.ending.signal)
    return () => {
      if (--group.consumers > 0) return
      this.#groups.delete(consumerGroup)
      group.ending.abort()
    }
  }
}

/** Never rejects, because the polls already report unreachable nodes. */
async function keepAlive (
  { router, requests, ports, slots }: KeepAliveOptions,
  consumerGroup: string,
  ending: AbortSignal
): Promise<void> {
  const pauses = new Wake(ports.timers)
  ending.addEventListener('abort', () => pauses.end(), { once: true })
  const request = { cache: router.cache, consumerGroup }
  // The consumer's request for its group's cursors counts as the first notification.
  let notifiedMs = ports.clock.monotonicMs()
  const checkMs = (): number => Math.min(router.aliveMs, intervals.aliveLookMs)
  for (;;) {
    await pauses.sleep(checkMs())
    if (ending.aborted) return
    const nowMs = ports.clock.monotonicMs()
    if (nowMs + checkMs() <= notifiedMs + router.aliveMs) continue
    const replicas = [...router.topology.allGroups()].map(group => router.replicas(group))
    const outcomes = await Promise.allSettled(
      [...new Set(replicas.flat())].map(async node =>
        await slots.run(
          ending,
          () => requests.ask(node, 'alive', request, requests.begin({ signal: ending }))
        )
      )
    )
    const allAnswered = outcomes.every(({ status }) => status === 'fulfilled')
    if (allAnswered && replicas.every(({ length }) => length > 0)) notifiedMs = nowMs
  }
}
