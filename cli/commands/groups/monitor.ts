/**
 * `millpond groups monitor`: the lag of all consumer groups as NDJSON and as metrics, until it is
 * interrupted. A look walks through all that waits, so one process does it for a cache, at its own
 * pace, and no scrape of a node does.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { MonitoredGroup } from '../../../pubsub/admin/monitor-groups.js'
import { mayBeAnswered } from '../../../pubsub/requests/ask/request-client.js'
import { withClient, type CacheFlags } from '../../cluster.js'
import { EXIT } from '../../failure.js'
import { observe, type ObservationFlags } from '../../observation.js'
import { LineWriter } from '../../output.js'
import { onInterrupt } from '../../signals.js'
import { lineOfGroup } from './groups.js'

export interface MonitorFlags extends CacheFlags, ObservationFlags {
  readonly every: number
}

export async function runMonitor (flags: MonitorFlags): Promise<number> {
  const [{ cache, cluster, every: everyMs }, interrupt] = [flags, onInterrupt()]
  const [{ signal }, lines] = [interrupt, new LineWriter()]
  let [groups, isEnding] = [[] as MonitoredGroup[], false]
  let problem: string | undefined = 'the first look has not ended'
  const { onEvent, serve } = observe(flags, { cluster }, () => isEnding)
  await withClient(flags, async client => {
    const metrics = await serve(
      () => ({ consumers: [], monitored: { cache, groups } }),
      undefined,
      () => problem
    )
    if (metrics !== undefined) {
      process.stderr.write(`millpond: metrics at http://127.0.0.1:${metrics.port}/metrics\n`)
    }
    try {
      while (!signal.aborted) {
        try {
          for await (groups of client.cache(cache).monitorGroups({ everyMs, signal })) {
            problem = undefined
            for (const group of groups) await lines.write(lineOfGroup(group))
            if (!await lines.flush()) return
          }
        } catch (error) {
          if (!mayBeAnswered(error)) throw error
          groups = [] // old figures would silence an alert
          problem = `no figures: ${error.message}`
          process.stderr.write(`millpond: ${problem}\n`)
          await sleep(everyMs, undefined, { signal }).catch(() => {})
        }
      }
    } finally {
      isEnding = true
      await metrics?.close()
    }
  }, { onEvent }).finally(() => interrupt.end())
  return EXIT.ok
}
