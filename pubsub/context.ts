/**
 * The surroundings that all readers of one cache share, on a node or on a client. A context is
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
import type { AskingSlots } from './consumer-state/asking-slots.js'
import type { KeepAlive } from './consumer/keep-alive.js'
import type { CacheWatch } from './hints/cache-watch.js'

export interface ReadContext {
  readonly router: Router
  readonly requests: RequestClient
  readonly ports: Ports
  readonly limits: Limits
  /**
   * The holder of a record that has the last write of this process to it; undefined where all may
   * have it. Default: always undefined.
   */
  readonly holderToRead?: (key: string) => string | undefined
  /** Absent where no program has asked for metrics. */
  readonly meters?: CacheMeters | undefined
}

/** The surroundings of the cache's consumers. */
export interface ConsumerContext extends ReadContext {
  readonly watch: CacheWatch
  readonly slots: AskingSlots
  readonly keepAlive: KeepAlive
  /** How often nodes are heard, which says how long to wait for them. It may change. */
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
  /** Undefined where tracing is off. */
  readonly tracing?: Tracing | undefined
}
