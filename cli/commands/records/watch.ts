/**
 * `millpond watch [KEY]` prints changes in the format of `consume`, but without a consumer group,
 * so the cluster keeps no state for it (SPEC I9).
 */
import { messageOf } from '../../../engine/base/thrown.js'
import { ConfigError } from '../../../engine/errors.js'
import type { MillpondEvent } from '../../../node/events.js'
import { withClient, type CacheFlags } from '../../cluster.js'
import { EXIT } from '../../failure.js'
import { beginPrinting } from '../../terminal/printing.js'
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
  const printing = beginPrinting()
  const { lines, signal } = printing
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
    }, { onEvent: reportOutage })
  } finally {
    printing.end()
  }
  return EXIT.ok
}

/** Without these messages, an unreachable cluster would look like an idle one. */
function reportOutage (event: MillpondEvent): void {
  const report = (line: string): void => void process.stderr.write(`millpond: ${line}\n`)
  if (event.type === 'connection-problem') report(messageOf(event.error))
  if (event.type === 'connection') {
    report(event.connected ? 'reconnected to NATS' : 'lost the connection to NATS')
  }
  if (event.type === 'consumer-unheld') report('part of the cache has no reachable replica')
  if (event.type === 'consumer-held') report('all of the cache is reachable again')
  if (event.type === 'consumer-behind') report('some shards are waiting for an in-sync replica')
}
