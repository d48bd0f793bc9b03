import { ShardLostError } from '../../engine/errors.js'
import type { ConsumedBatch } from './options.js'

/**
 * Commits the shards of a batch that its member has kept. Losing the others is no reason to stop or
 * to retry: their changes are delivered again, and the event `commit-fenced` reports it.
 * @throws as the commit of a batch, except ShardLostError
 */
export async function commitKept (batch: Pick<ConsumedBatch, 'commit'>): Promise<void> {
  try {
    await batch.commit()
  } catch (error) {
    if (!(error instanceof ShardLostError)) throw error
  }
}
