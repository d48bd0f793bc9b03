/** The context that all parts of a node or client share, whose listener hears every event. */
import type { ConsumerContext } from '../pubsub/context.js'
import type { ClusterContext } from '../replication/contexts.js'
import type { OnMillpondEvent } from './events.js'

export type WithNewClient = (
  cache: string,
  use: (context: ConsumerContext) => Promise<void>
) => Promise<void>

export interface NodeContext extends ClusterContext {
  readonly onEvent: OnMillpondEvent
  /** Like `ConsumerContext.withNewClient`, for any cache. */
  readonly withNewClient?: WithNewClient | undefined
}
