/**
 * `millpond groups monitor`: reports the lag of all consumer groups as NDJSON and as metrics, until
 * it is interrupted. A measurement walks all unread records, so one process should do it for a
 * cache, at its own interval. Nodes that serve metrics take similar measurements
 * (node/lifecycle/vitals.ts).
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { MillpondClient } from '../../node/client.js'
import type { MonitoredGroup } from '../../pubsub/admin/consumer-groups.js'
import { isRetryable } from '../../pubsub/client/request-client.js'
import { withClient, type CacheFlags } from '../client.js'
import { EXIT } from '../failure.js'
import { observe, type ObservationFlags } from '../observation.js'
import { LineWriter } from '../output.js'
import { onInterrupt } from '../terminal.js'
import { lineOfGroup } from './groups.js'

export interface MonitorFlags extends CacheFlags, ObservationFlags {
  readonly every: number
}

export async function runMonitor (flags: MonitorFlags): Promise<number> {
  const [{ cache, cluster, every: everyMs }, lines] = [flags, new LineWriter()]
  let [groups, atMs, isEnding] = [[] as MonitoredGroup[], 0, false]
  let problem: string | undefined = 'the lag has not been measured yet'
  const { onEvent, measured, serve } = observe(flags, { cluster }, () => isEnding)
  const server = await serve({
    shown: () => ({ monitored: [{ cache, groups, atMs }] }),
    waitsFor: () => problem
  })
  if (server !== undefined) process.stderr.write(`millpond: metrics at ${server.url}\n`)
  const interrupt = onInterrupt()
  const { signal } = interrupt
  const monitor = async (client: MillpondClient): Promise<void> => {
    try {
      while (!signal.aborted) {
        try {
          for await (groups of client.cache(cache).monitorGroups({ everyMs, signal })) {
            problem = undefined
            atMs = Date.now()
            for (const group of groups) await lines.write(lineOfGroup(group))
            if (!await lines.flush()) return
          }
        } catch (error) {
          if (!isRetryable(error)) throw error
          groups = [] // outdated values would silence an alert
          problem = `cannot measure the lag: ${error.message}`
          process.stderr.write(`millpond: ${problem}\n`)
          await sleep(everyMs, undefined, { signal }).catch(() => {})
        }
      }
    } finally {
      isEnding = true
    }
  }
  try {
    await withClient(flags, monitor, { ...measured, onEvent })
  } finally {
    interrupt.end()
    await server?.close()
  }
  return EXIT.ok
}
