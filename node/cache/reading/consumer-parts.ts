/** Parts of a cache for connectors and the dashboard. They stand here so that no user sees them. */
import type { Ports } from '../../../engine/ports.js'
import type { CheckedOptions, ConsumedBatch,
  ConsumeOptions } from '../../../pubsub/consumer/options.js'
import type { ConsumerContext } from '../../../pubsub/context.js'

export interface ConsumerParts {
  readonly ports: Ports
  readonly readers: ConsumerContext
  /** Is aborted when the node or client closes. */
  readonly closing: AbortSignal
  /** @throws as `consume` at once */
  readonly check: (options: ConsumeOptions) => CheckedOptions
  readonly consume: (options: CheckedOptions) => AsyncGenerator<ConsumedBatch, void, undefined>
}

/** By cache. */
export const consumerPartsOf = new WeakMap<object, ConsumerParts>()
