/**
 * The environment that all readers of one cache share, on a node or on a client. A context is
 * built once per cache and process, and handed on whole.
 */
import type { CacheMeters } from '../engine/calls/meters.js'
import type { Limits } from '../engine/limits.js'
import type { Ports } from '../engine/ports.js'
import type { Pace } from '../engine/timing.js'
import type { Router } from '../replication/membership/router.js'
import type { Tracing } from '../replication/tracing/tracing.js'
import type { LiveConsumers } from './consumer/live-consumers.js'
import type { OnPubsubEvent } from './events.js'
import type { RequestClient } from './requests/ask/request-client.js'
import type { RequestSlots } from './consumer-state/asking-slots.js'
import type { KeepAlive } from './consumer/keep-alive.js'
import type { CacheWatch } from './hints/cache-watch.js'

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
