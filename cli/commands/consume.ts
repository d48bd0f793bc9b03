/**
 * `millpond consume`: changes as NDJSON, at the pace of their reader. consume-output.ts says when
 * a batch is committed; one that was not comes again in the next run.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { MillpondError } from '../../engine/errors.js'
import { commitTimeoutMs, intervals } from '../../engine/timing.js'
import { attemptCommit } from '../../pubsub/consumer/commit-batch.js'
import type { ConsumedBatch } from '../../pubsub/consumer/options.js'
import type { MillpondClient } from '../../node/client.js'
import type { MetricsServer } from '../../node/observe/metrics-server.js'
import { withClient, type CacheFlags } from '../cluster.js'
import { CommandError, EXIT } from '../failure.js'
import { notInFuture } from '../flags.js'
import { observe, type ObservationFlags } from '../observation.js'
import { atRate } from '../rate.js'
import { beginPrinting } from '../terminal/printing.js'
import { consumeOutput, type ConsumeOutput, type OutputFlags } from './consume-output.js'
import { IdleEndCheck, OutageWatch } from './outage.js'

export interface ConsumeFlags extends CacheFlags, ObservationFlags, OutputFlags {
  readonly group: string
  readonly from?: 'earliest' | 'latest' | number
  readonly member?: string | true
  readonly prefix?: string
  readonly rate?: number
  readonly untilIdle?: number
}

export async function runConsume (flags: ConsumeFlags): Promise<number> {
  const printing = beginPrinting()
  let isEnding = false
  const { onEvent, measured, serve } = observe(flags, { cluster: flags.cluster }, () => isEnding)
  const endCheck = new IdleEndCheck()
  let server: MetricsServer | undefined
  try {
    server = await serve()
    if (server !== undefined) process.stderr.write(`millpond: metrics at ${server.url}\n`)
    await withClient(flags, async client => {
      const [output, { signal }] = [consumeOutput(flags, printing), printing]
      try {
        do await notInFuture('--from', flags.from, () => deliverAll(client, flags, output, signal))
        while (await endCheck.needsAnother(client.cache(flags.cache), signal))
      } finally {
        isEnding = true
      }
    }, {
      ...measured,
      onEvent: event => {
        endCheck.onEvent(event)
        onEvent(event)
      }
    })
  } finally {
    printing.end()
    await server?.close()
  }
  if (endCheck.unread !== undefined) {
    throw new CommandError(EXIT.no, `changes may be unread: ${endCheck.unread}`)
  }
  if (endCheck.isInDoubt) {
    process.stderr.write(
      'millpond: the connection to NATS was slow in both final checks, so the last changes ' +
        'may be left for the next run\n'
    )
  }
  return EXIT.ok
}

async function deliverAll (
  client: MillpondClient,
  { cache, group, from = 'earliest', member, prefix, rate, untilIdle }: ConsumeFlags,
  output: ConsumeOutput,
  signal: AbortSignal
): Promise<void> {
  const outage = untilIdle === undefined ? undefined : new OutageWatch(client, untilIdle)
  // A job has to end, but a service waits through an outage.
  const timeoutMs = untilIdle === undefined ? Infinity : commitTimeoutMs(client.timing)
  const batches = client.cache(cache).consume({
    group,
    from,
    ...typeof member === 'string' && { member: { name: member } },
    ...prefix === undefined ? {} : { filter: { prefix } },
    signal: outage === undefined ? signal : AbortSignal.any([signal, outage.signal]),
    ...atRate(rate),
    ...untilIdle === undefined ? {} : { stopWhenIdleMs: untilIdle }
  })
  try {
    outage?.begin()
    for await (const batch of batches) {
      outage?.end()
      if (!await output.deliver(batch)) return
      if (output.commits) await commitWithin(batch, timeoutMs, signal)
      outage?.begin()
    }
  } finally {
    outage?.end()
  }
  outage?.assertNotGivenUp()
}

/**
 * Commits a batch, and retries for about `timeoutMs`, because a shard may have no responsive
 * replica while nodes come and go. Once the signal is aborted, a failed commit is not retried.
 * @throws what the last attempt threw
 */
export async function commitWithin (
  batch: Pick<ConsumedBatch, 'commit'>,
  timeoutMs: number,
  signal: AbortSignal
): Promise<void> {
  const deadlineMs = performance.now() + timeoutMs
  for (;;) {
    try {
      return await attemptCommit(batch)
    } catch (error) {
      const isLate = performance.now() >= deadlineMs
      if (!(error instanceof MillpondError) || !error.retryable || isLate) throw error
      if (signal.aborted) return // the batch will be delivered again
      await sleep(intervals.commitRetryMs)
    }
  }
}
