/**
 * Tells the nodes that a consumer runs, so that its group does not expire (SPEC C18). Commits would
 * not do: a consumer of a quiet cache has nothing to commit, and nothing to poll.
 * All holders are told, as often as their heartbeats ask for it: twice an hour, as a rule.
 */
import { intervals } from '../../engine/timing.js'
import { Wake } from './wake.js'
import type { Ports } from '../../engine/ports.js'
import type { Router } from '../../replication/membership/router.js'
import type { AskingSlots } from '../consumer-state/asking-slots.js'
import type { RequestClient } from '../requests/ask/request-client.js'

export interface KeepAliveOptions {
  readonly router: Router
  readonly requests: RequestClient
  readonly ports: Ports
  readonly slots: AskingSlots
}

/** One loop for all consumers of a group in this process. */
export class KeepAlive {
  readonly #options: KeepAliveOptions
  readonly #groups = new Map<string, { consumers: number, readonly ending: AbortController }>()

  constructor (options: KeepAliveOptions) {
    this.#options = options
  }

  /** @returns to be called once, when the consumer ends */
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

/** It never rejects: the polls tell of nodes that are away. */
async function keepAlive (
  { router, requests, ports, slots }: KeepAliveOptions,
  consumerGroup: string,
  ending: AbortSignal
): Promise<void> {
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
        await slots.run(
          ending,
          () => requests.ask(node, 'alive', request, requests.begin({ signal: ending }))
        )
      )
    )
    const isHeard = outcomes.every(({ status }) => status === 'fulfilled')
    if (isHeard && holders.every(({ length }) => length > 0)) toldMs = nowMs
  }
}
