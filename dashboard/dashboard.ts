/**
 * The dashboard of a cluster, served by one of its nodes (SPEC W1 to W9).
 *
 *   events, heartbeats --each second--> event log, histories
 *   request --> access --> a file of the page
 *                  |-----> stats, shared by all viewers (Monitor)
 *                  +-----> records and actions, a few at a time
 *
 * Without a viewer it sends no message and reads no shard. A reply has keys or values only if the
 * viewer may read records. Only a POST with the admin token changes anything.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { assertKnown } from '../engine/checks/known.js'
import { describe } from '../engine/checks/plain.js'
import { limits } from '../engine/limits.js'
import { intervals } from '../engine/timing.js'
import type { MillpondEvent } from '../node/events.js'
import { LocalNode } from '../node/life/local-node.js'
import { checkMetrics, type Metrics } from '../node/observe/process-metrics.js'
import { systemPorts } from '../node/system-ports.js'
import { checkAccess, type AccessOptions } from './http/access.js'
import type { DashboardAction } from './http/actions.js'
import { Routes } from './http/routes.js'
import { EventLog } from './stats/event-log.js'
import { bucketCountsOf, History } from './stats/history.js'
import { Monitor, throughputOf } from './stats/monitor.js'

export interface DashboardOptions extends AccessOptions {
  /** Hears of each action before it begins, for a log. One that throws refuses the action. */
  readonly onAction?: (action: DashboardAction) => void
}

export interface Dashboard {
  /**
   * Answers `/` and all below `/page/` and `/api/`. The page names them by relative addresses, so a
   * server may take a prefix off `request.url` first. Never throws.
   * @returns false for any other path: the response is the caller's then
   */
  handle(request: IncomingMessage, response: ServerResponse): boolean
  /** Ends the history and the streams. An open dashboard keeps no process running. */
  close(): void
}

const OPTIONS: ReadonlySet<string> = new Set<keyof DashboardOptions>(['show', 'hosts', 'adminToken',
  'onAction'])

/**
 * A dashboard for the node that has these metrics. Make it before openNode, and give it to
 * serveMetrics as `dashboard`, or call its `handle` in a server of your own.
 * @throws TypeError; ConfigError on an option that cannot be, never with the token in it
 */
export function createDashboard (given: Metrics, options: DashboardOptions = {}): Dashboard {
  const metrics = checkMetrics(given)
  assertKnown(options, OPTIONS, 'createDashboard')
  const { onAction = () => {} } = options
  if (typeof onAction !== 'function') {
    throw new TypeError(`onAction must be a function, got ${describe(onAction)}`)
  }
  const access = checkAccess(options)
  const { clock } = systemPorts
  const log = new EventLog(clock, limits)
  const recent = new History(intervals.dashboardTickMs, limits.maxRecentPoints)
  const day = new History(intervals.dashboardMinuteMs, limits.maxDayPoints)
  const readsLag = metrics.lagEveryMs !== 0
  let last: Monitor | undefined
  const monitor = (): Monitor | undefined => {
    const { opened } = metrics
    if (last?.node === opened) return last
    return last = opened instanceof LocalNode
      ? new Monitor(opened, { clock, limits, readsLag, log, recent })
      : undefined
  }
  const tick = (): void => {
    const [buckets, live] = [bucketCountsOf(metrics.histograms), monitor()?.update()]
    const throughput = live && throughputOf(live)
    for (const history of [recent, day]) history.add(buckets, throughput, clock)
  }
  const onEvent = (event: MillpondEvent): void => {
    log.addNodeEvent(event)
    // An outage may be over before the next tick.
    if (event.type === 'connection') monitor()?.update()
  }
  const absence = (): string =>
    metrics.opened === undefined
      ? 'the node is starting'
      : 'these metrics are of a client, not a node'
  const routes = new Routes({ access, monitor, absence, log, histories: { recent, day }, onAction })
  const timer = setInterval(tick, intervals.dashboardTickMs).unref()
  tick()
  metrics.listeners.add(onEvent)
  return {
    handle: (request, response) => routes.handle(request, response),
    close () {
      clearInterval(timer)
      metrics.listeners.delete(onEvent)
      routes.close()
    }
  }
}
