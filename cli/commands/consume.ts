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
import { notInFuture } from '../flags.js'
import { observe, type ObservationFlags } from '../observation.js'
import { atRate } from '../rate.js'
import { beginPrinting, type Printing } from '../terminal/printing.js'
import { EndOfConsumer, Outage } from './outage.js'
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
  const printing = beginPrinting()
  let isEnding = false
  const { onEvent, measured, serve } = observe(flags, { cluster: flags.cluster }, () => isEnding)
  const ending = new EndOfConsumer()
  let server: MetricsServer | undefined
  try {
    server = await serve()
    if (server !== undefined) process.stderr.write(`millpond: metrics at ${server.url}\n`)
    await withClient(flags, async client => {
      try {
        do await notInFuture('--from', flags.from, () => printAll(client, flags, printing))
        while (await ending.needsAnother(client.cache(flags.cache), printing.signal))
      } finally {
        isEnding = true
      }
    }, {
      ...measured,
      onEvent: event => {
        ending.hear(event)
        onEvent(event)
      }
    })
  } finally {
    printing.end()
    await server?.close()
  }
  if (ending.unread !== undefined) {
    throw new CommandError(EXIT.no, `changes may be unread: ${ending.unread}`)
  }
  if (ending.isInDoubt) {
    process.stderr.write(
      'millpond: the link to NATS was slow at the end, twice: the last changes may be left for ' +
        'the next run\n'
    )
  }
  return EXIT.ok
}

async function printAll (
  client: MillpondClient,
  { cache, group, from = 'earliest', member, prefix, rate, untilIdle }: ConsumeFlags,
  { lines, signal }: Printing
): Promise<void> {
  const outage = untilIdle === undefined ? undefined : new Outage(client, untilIdle)
  const batches = client.cache(cache).consume({
    group,
    from,
    member: typeof member === 'string' ? { name: member } : member === true,
    ...prefix === undefined ? {} : { filter: { prefix } },
    signal: outage === undefined ? signal : AbortSignal.any([signal, outage.signal]),
    ...atRate(rate),
    ...untilIdle === undefined ? {} : { stopWhenIdleMs: untilIdle }
  })
  try {
    outage?.begin()
    for await (const batch of batches) {
      outage?.end()
      if (!await printChanges(batch, lines)) return
      await commitWithin(batch, commitPatienceMs(client.timing), signal)
      outage?.begin()
    }
  } finally {
    outage?.end()
  }
  outage?.assertOutlasted()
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
