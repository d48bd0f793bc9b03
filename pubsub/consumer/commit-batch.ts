/** Committing a batch: when the commit is retried, and when it rejects (SPEC C37). */
import { pause } from '../../engine/base/pause.js'
import { checkCallOptions, type CallOptions } from '../../engine/calls/call.js'
import { ShardLostError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import { isRetryable } from '../requests/ask/request-client.js'
import type { ConsumedBatch } from './options.js'

const ONE_ATTEMPT: CallOptions = Object.freeze({})

/**
 * An outage, a pause or a partition must not end a program that does not catch errors. So a commit
 * without a timeout retries as long as its consumer runs, and a lost shard is an error only if the
 * program has missed its deadline.
 * @param attempt commits once, and returns the shards of the batch that the member has lost
 * @param dueMs the deadline of the batch, on the monotonic clock
 */
export async function commitBatch (
  { context: { ports }, consumerGroup, ending }: ConsumerScope,
  attempt: (options: CallOptions) => Promise<number[]>,
  dueMs: number,
  options: CallOptions
): Promise<void> {
  checkCallOptions(options, 'commit')
  const isOverdue = options !== ONE_ATTEMPT && ports.clock.monotonicMs() >= dueMs
  const retries = options !== ONE_ATTEMPT && options.timeoutMs === undefined
  for (;;) {
    try {
      const lost = await attempt(options)
      if (isOverdue && lost.length > 0) throw new ShardLostError(consumerGroup, lost)
      return
    } catch (error) {
      if (!retries || ending.aborted || !isRetryable(error)) throw error
      await pause(ports.timers, intervals.commitRetryMs)
    }
  }
}

/**
 * Makes a single attempt, for callers that keep working while they retry. Lost shards are not an
 * error here: their changes are delivered again, and the event `commit-fenced` reports them.
 * @throws the errors of ConsumedBatch.commit, except ShardLostError
 */
export function attemptCommit (batch: Pick<ConsumedBatch, 'commit'>): Promise<void> {
  return batch.commit(ONE_ATTEMPT)
}
