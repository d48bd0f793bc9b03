/**
 * Logs and metrics for long-running commands. Events are logged to standard error, and metrics and
 * health are served if a port is given.
 */
import type { DashboardOptions } from '../dashboard/dashboard.js'
import { ConfigError } from '../engine/errors.js'
import type { OnMillpondEvent } from '../node/events.js'
import type { MetricsSnapshot } from '../node/observe/metric-definitions.js'
import { type Health, ProcessMetrics } from '../node/observe/metrics.js'
import { createLogger, type Logger, type LogLevel } from '../node/observe/logger.js'
import { serveMetrics, type MetricsServer } from '../node/observe/metrics-server.js'
import type { Wiring } from '../node/wiring.js'

export interface ObservationFlags {
  readonly metricsPort?: number | undefined
  /** Used only with a port. Default: 127.0.0.1. */
  readonly metricsHost?: string | undefined
  readonly lagEvery?: number
  readonly logLevel: LogLevel
  /** Set for a node that serves the dashboard. */
  readonly page?: DashboardOptions | undefined
}

/** The metrics and readiness that a command adds to those of its node or client. */
export interface CommandStats {
  readonly shown: () => Partial<MetricsSnapshot>
  /** Why the command is not ready, or undefined if it is. */
  readonly waitsFor: () => string | undefined
  /** Further metrics, in Prometheus' text format. */
  readonly text?: () => Promise<string>
}

export interface Observation {
  readonly logger: Logger
  /** Takes every event of the node or client. */
  readonly onEvent: OnMillpondEvent
  /** To be spread into the wiring of the node or client. Empty if no port was given. */
  readonly measured: Pick<Wiring, 'metrics'>
  /**
   * Serves metrics and health. Call it before the node or client is opened, and close the server
   * after that has closed (SPEC H1).
   * @returns the server, or undefined if no port was given
   * @throws ConfigError that names the flags, if the host or port cannot be used
   */
  readonly serve: (own?: CommandStats) => Promise<MetricsServer | undefined>
}

/**
 * @param facts are added to every log line
 * @param isEnding once it returns true, connection events are no longer logged
 */
export function observe (
  { metricsPort: port, metricsHost: host, lagEvery, logLevel, page }: ObservationFlags,
  facts: Readonly<Record<string, string>>,
  isEnding: () => boolean
): Observation {
  const logger = createLogger({ level: logLevel, facts })
  const metrics = port === undefined
    ? undefined
    : new ProcessMetrics(lagEvery === undefined ? {} : { lagEveryMs: lagEvery })
  return {
    logger,
    onEvent (event) {
      if (event.type !== 'connection' || !isEnding()) logger.onEvent(event)
    },
    measured: metrics === undefined ? {} : { metrics },
    async serve (own) {
      if (metrics === undefined || port === undefined) return undefined
      const health = (): Health => {
        const { isHealthy, reason = own?.waitsFor() } = metrics.health()
        return { isHealthy, isReady: reason === undefined, reason }
      }
      const text = async (): Promise<string> => await metrics.text() + (await own?.text?.() ?? '')
      metrics.more = () => ({ ...own?.shown(), isReady: health().isReady })
      const dashboard = page && (await import('../dashboard/dashboard.js')).createDashboard(
        metrics,
        { ...page, onAction: action => logger.info({ ...action }, 'action of the dashboard') }
      )
      try {
        const server = await serveMetrics(
          { contentType: metrics.contentType, text, health },
          { port, ...host !== undefined && { host }, ...dashboard && { dashboard } }
        )
        const ofPage = dashboard && { dashboard: new URL('/', server.url).href }
        logger.info({ url: server.url, ...ofPage }, 'serving metrics')
        return server
      } catch (error) {
        if (!(error instanceof ConfigError)) throw error
        const ofHost = host === undefined ? '' : `--metrics-host ${JSON.stringify(host)} `
        throw new ConfigError(`${ofHost}--metrics-port ${port}: ${error.message}`, error)
      }
    }
  }
}
