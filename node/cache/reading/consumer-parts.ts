import type { Ports } from '../../../engine/ports.js'
import type { CheckedOptions, ConsumedBatch,
  ConsumeOptions } from '../../../pubsub/consumer/options.js'
import type { ConsumerContext } from '../../../pubsub/context.js'

export interface ConsumerParts {
  readonly ports: Ports
  readonly readers: ConsumerContext
  /** Aborted when the node or client closes. */
  readonly closing: AbortSignal
  /** @throws the errors that `consume` throws at once */
  readonly check: (options: ConsumeOptions) => CheckedOptions
  readonly consume: (options: CheckedOptions) => AsyncGenerator<ConsumedBatch, void, undefined>
}

export const consumerPartsOf = new WeakMap<object, ConsumerParts>()
