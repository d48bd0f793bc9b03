import { DEFAULT_BATCH_SIZE, type ConsumeOptions } from '../pubsub/consumer/options.js'

/** Batches are small enough to come several times a second. */
const BATCHES_PER_SECOND = 10

/**
 * Returns the consumer options for a rate limit in records per second, or no options without a
 * limit.
 */
export function atRate (
  ratePerSecond: number | undefined
): Pick<ConsumeOptions, 'ratePerSecond' | 'batchSize'> {
  if (ratePerSecond === undefined) return {}
  const batchSize = Math.min(DEFAULT_BATCH_SIZE, Math.ceil(ratePerSecond / BATCHES_PER_SECOND))
  return { ratePerSecond, batchSize: Math.max(1, batchSize) }
}
