/**
 * `millpond consume`: changes as NDJSON, at the pace of their reader. A batch is committed once
 * standard output has taken all its lines; a batch that was not committed comes again next time.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { MillpondError } from '../../engine/errors.js'
import { commitPatienceMs, intervals } from '../../engine/timing.js'
import type { ConsumedBatch } from '../../pubsub/consumer/options.js'
import type { MillpondClient } from '../../node/client.js'
import type { MetricsServer } from '../../node/observe/metrics-server.js'
import { withClient, type CacheFlags } from '../cluster.js'
import { CommandError, EXIT } from '../failure.js'
import { observe, type ObservationFlags } from '../observation.js'
import { LineWriter } from '../output.js'
import { atRate } from '../rate.js'
import { whenReaderGone } from '../terminal/reader-gone.js'
import { aborted, onInterrupt } from '../signals.js'
import { printChanges } from './records/lines.js'

export interface ConsumeFlags extends CacheFlags, ObservationFlags {
  readonly group: string
  readonly from?: 'earliest' | 'latest' | number
  readonly member?: string | true
  readonly prefix?: string
  readonly rate?: number
  readonly untilIdle?: number
}

export async function runConsume (flags: ConsumeFlags): Promise<number> {
  const interrupt = onInterrupt()
  const readerGone = new AbortController()
  const stopWatching = whenReaderGone(() => readerGone.abort())
  let isEnding = false
  const { onEvent, measured, serve } = observe(flags, { cluster: flags.cluster }, () => isEnding)
  const ends: string[] = []
  let server: MetricsServer | undefined
  try {
    server = await serve()
    if (server !== undefined) process.stderr.write(`millpond: metrics at ${server.url}\n`)
    await withClient(flags, async client => {
      try {
        await printAll(client, flags, AbortSignal.any([interrupt.signal, readerGone.signal]))
      } finally {
        isEnding = true
      }
    }, {
      ...measured,
      onEvent: event => {
        if (event.type === 'consumer-ended') ends.push(event.why)
        onEvent(event)
      }
    })
  } finally {
    interrupt.end()
    stopWatching()
    await server?.close()
  }
  if (!ends.includes('stalled')) return EXIT.ok
  throw new CommandError(EXIT.no, 'no holder answers for some shards: their changes were not read')
}

async function printAll (
  client: MillpondClient,
  { cache, group, from = 'earliest', member, prefix, rate, untilIdle }: ConsumeFlags,
  signal: AbortSignal
): Promise<void> {
  const lines = new LineWriter()
  // A reader that stands still must not keep the command from ending.
  void aborted(signal).then(() => sleep(intervals.slowReaderMs)).then(() => lines.abandon())
  const batches = client.cache(cache).consume({
    group,
    from,
    member: typeof member === 'string' ? { name: member } : member === true,
    ...prefix === undefined ? {} : { filter: { prefix } },
    signal,
    ...atRate(rate),
    ...untilIdle === undefined ? {} : { stopWhenIdleMs: untilIdle }
  })
  for await (const batch of batches) {
    if (!await printChanges(batch, lines)) return
    await commitWithin(batch, commitPatienceMs(client.timing), signal)
  }
}

/**
 * Commits a batch, and tries again for about `patienceMs`: while nodes come and go, a shard may
 * have no holder that answers. Once the signal is aborted, a commit that failed is left.
 * @throws what the last attempt threw
 */
export async function commitWithin (
  batch: Pick<ConsumedBatch, 'commit'>,
  patienceMs: number,
  signal: AbortSignal
): Promise<void> {
  const deadlineMs = performance.now() + patienceMs
  for (;;) {
    try {
      return await batch.commit()
    } catch (error) {
      const isLate = performance.now() >= deadlineMs
      if (!(error instanceof MillpondError) || !error.retryable || isLate) throw error
      if (signal.aborted) return // the batch comes again
      await sleep(intervals.commitRetryMs)
    }
  }
}
