/** When the commit of a batch is tried again, and when it rejects (SPEC C37). */
import { pause } from '../../engine/base/pause.js'
import { checkCallOptions, type CallOptions } from '../../engine/calls/call.js'
import { ShardLostError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import { mayBeAnswered } from '../requests/ask/request-client.js'
import type { ConsumedBatch } from './options.js'

const ONE_ATTEMPT: CallOptions = Object.freeze({})

/**
 * An outage, a pause or a partition must not end a program that does not catch errors. So a commit
 * without a timeout waits as long as its consumer runs, and a lost shard is an error only if the
 * program has overrun its deadline.
 * @param attempt returns the shards of the batch that its member has lost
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
      if (!retries || ending.aborted || !mayBeAnswered(error)) throw error
      await pause(ports.timers, intervals.commitRetryMs)
    }
  }
}

/**
 * One attempt, for callers that go on working while they retry. Losing shards is no error here:
 * their changes are delivered again, and the event `commit-fenced` reports it.
 * @throws as the commit of a batch, except ShardLostError
 */
export function commitKept (batch: Pick<ConsumedBatch, 'commit'>): Promise<void> {
  return batch.commit(ONE_ATTEMPT)
}
