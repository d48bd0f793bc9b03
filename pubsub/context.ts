/**
 * The state that all readers of one cache share, on a node or a client. A context is built once per
 * cache and process, and is passed on whole.
 */
import type { CacheMeters } from '../engine/base/meters.js'
import type { Limits } from '../engine/limits.js'
import type { Ports } from '../engine/ports.js'
import type { Pace } from '../engine/timing.js'
import type { Router } from '../replication/membership/router.js'
import type { Tracing } from '../replication/transport/tracing.js'
import type { RequestClient } from './client/request-client.js'
import type { OnPubsubEvent } from './events.js'
import type { CacheWatch } from './hints.js'
import { Wake, type RequestSlots } from './pacing.js'
import type { ConsumerStatus } from './protocol/status.js'

export interface ReadContext {
  readonly router: Router
  readonly requests: RequestClient
  readonly ports: Ports
  readonly limits: Limits
  /**
   * Returns the replica that has this process's last write to the key, or undefined if any replica
   * will do. Default: always undefined.
   */
  readonly replicaToRead?: (key: string) => string | undefined
  /** Absent unless the program has asked for metrics. */
  readonly meters?: CacheMeters | undefined
}

/** The environment of the cache's consumers. */
export interface ConsumerContext extends ReadContext {
  readonly watch: CacheWatch
  readonly slots: RequestSlots
  readonly keepAlive: KeepAlive
  /**
   * The current heartbeat interval and failure timeout, from which the consumers' timeouts derive.
   */
  readonly pace: () => Pace
  readonly onEvent: OnPubsubEvent
  /** Lists every consumer of this node or client as long as it runs. */
  readonly consumers: LiveConsumers
  /**
   * Runs `use` over a short-lived client, for work that outlasts the close of this node or client.
   * Undefined for a node that no other process can reach.
   */
  readonly withNewClient?:
    | ((use: (context: ConsumerContext) => Promise<void>) => Promise<void>)
    | undefined
  /** Undefined if tracing is off. */
  readonly tracing?: Tracing | undefined
}

/*
 * The running consumers of one node or client, for its status. Consumers of other processes are
 * never listed (SPEC C7), so only this program determines the length of the list.
 */

export interface LiveConsumer {
  status(): ConsumerStatus
}

export class LiveConsumers {
  readonly #running = new Set<LiveConsumer>()

  get size (): number {
    return this.#running.size
  }

  add (consumer: LiveConsumer): void {
    this.#running.add(consumer)
  }

  remove (consumer: LiveConsumer): void {
    this.#running.delete(consumer)
  }

  /** Lists at most `most` consumers, in the order in which they started. */
  status (most = Infinity): ConsumerStatus[] {
    const listed: ConsumerStatus[] = []
    for (const consumer of this.#running) {
      if (listed.length >= most) break
      listed.push(consumer.status())
    }
    return listed
  }
}

/*
 * Notifies the nodes that a consumer is running, so that its group does not expire (SPEC C18).
 * Commits are not enough, because a consumer of a quiet cache has nothing to poll or commit. All
 * replicas are notified, as often as their heartbeats request, which is normally twice an hour.
 */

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

/**
 * How often a consumer checks whether it has to report that it is running. Nodes may want the
 * report sooner, or may not have answered.
 */
const ALIVE_CHECK_MS = 10_000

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
  const checkMs = (): number => Math.min(router.aliveMs, ALIVE_CHECK_MS)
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
