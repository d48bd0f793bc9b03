/**
 * `millpond watch [KEY]`: changes as NDJSON, in the lines of `consume`, but without a consumer
 * group: the cluster remembers nothing of it (SPEC I9).
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { ConfigError } from '../../../engine/errors.js'
import { intervals } from '../../../engine/timing.js'
import { withClient, type CacheFlags } from '../../cluster.js'
import { EXIT } from '../../failure.js'
import { LineWriter } from '../../output.js'
import { aborted, onInterrupt } from '../../signals.js'
import { whenReaderGone } from '../../terminal/reader-gone.js'
import { printChanges } from './lines.js'

export interface WatchFlags extends CacheFlags {
  readonly prefix?: string
  readonly from: 'earliest' | 'latest'
  readonly count?: number
}

export async function runWatch (key: string | undefined, flags: WatchFlags): Promise<number> {
  const { cache, prefix, from, count = Infinity } = flags
  if (key !== undefined && prefix !== undefined) {
    throw new ConfigError(`--prefix ${JSON.stringify(prefix)}: give a key or a prefix, not both`)
  }
  const [interrupt, readerGone, lines] = [onInterrupt(), new AbortController(), new LineWriter()]
  const stopWatching = whenReaderGone(() => readerGone.abort())
  const signal = AbortSignal.any([interrupt.signal, readerGone.signal])
  // A reader that stands still must not keep the command from ending.
  void aborted(signal).then(() => sleep(intervals.slowReaderMs)).then(() => lines.abandon())
  try {
    await withClient(flags, async client => {
      const batches = client.cache(cache).watch({
        from,
        signal,
        ...key !== undefined && { key },
        ...prefix !== undefined && { prefix }
      })
      // A script waits for this line before it writes.
      process.stderr.write(`millpond: watching ${cache}\n`)
      let left = count
      for await (const { changes, resets } of batches) {
        if (!await printChanges({ changes: changes.slice(0, left), resets }, lines)) return
        left -= changes.length
        if (left <= 0) return
      }
    })
  } finally {
    interrupt.end()
    stopWatching()
  }
  return EXIT.ok
}
