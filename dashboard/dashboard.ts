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
import { assertKnown } from '../engine/checks/arguments.js'
import { assertFunctions } from '../engine/checks/options.js'
import { limits } from '../engine/limits.js'
import { intervals } from '../engine/timing.js'
import type { MillpondEvent } from '../node/events.js'
import { LocalNode } from '../node/lifecycle/local-node.js'
import { checkMetrics, type Metrics } from '../node/observe/metrics.js'
import { systemPorts } from '../node/system.js'
import { checkAccess, type AccessOptions } from './http.js'
import { type DashboardAction, Routes } from './routes.js'
import { EventLog } from './stats/event-log.js'
import { bucketCountsOf, History, MAX_RECENT_POINTS } from './stats/collectors.js'
import { Monitor, throughputOf } from './stats/monitor.js'

export interface DashboardOptions extends AccessOptions {
  /** Called before each action, for an audit log. If it throws, the action is refused. */
  readonly onAction?: (action: DashboardAction) => void
}

export interface Dashboard {
  /**
   * Serves `/` and everything below `/page/` and `/api/`. The page uses relative URLs, so your
   * server may strip a prefix from `request.url` first. Never throws.
   * @returns false for any other path, which you must then answer yourself
   */
  handle(request: IncomingMessage, response: ServerResponse): boolean
  /**
   * Stops recording history, and ends open streams. An open dashboard does not keep the process
   * running.
   */
  close(): void
}

const OPTIONS: ReadonlySet<string> = new Set<keyof DashboardOptions>(['show', 'hosts', 'adminToken',
  'onAction'])

/** Points of the coarse history: a day of minutes. */
const MAX_DAY_POINTS = 1440
/** The time between two points of the coarse history. */
const DASHBOARD_MINUTE_MS = 60_000

/**
 * Creates a dashboard for the node that uses these metrics. Create it before `openNode`. Pass it to
 * `serveMetrics` as `dashboard`, or call its `handle` from your own server.
 * @throws TypeError; ConfigError for an invalid option, whose message never contains the token
 */
export function createDashboard (given: Metrics, options: DashboardOptions = {}): Dashboard {
  const metrics = checkMetrics(given)
  assertKnown(options, OPTIONS, 'createDashboard')
  const { onAction = () => {} } = options
  assertFunctions({ onAction })
  const access = checkAccess(options)
  const { clock } = systemPorts
  const log = new EventLog(clock, limits)
  const recent = new History(intervals.dashboardTickMs, MAX_RECENT_POINTS)
  const day = new History(DASHBOARD_MINUTE_MS, MAX_DAY_POINTS)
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
      : 'these metrics belong to a client, not a node'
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
