import { createRequire } from 'node:module'
import type * as Prom from 'prom-client'
import type { Metering } from '../../engine/calls/meters.js'
import { limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import type { MillpondEvent } from '../events.js'
import { countEvent, COUNTERS, type Count } from './counters.js'
import { GAUGES, setStatus, type SetGauge, type MetricsSnapshot } from './gauges.js'
import { Histograms } from './histograms.js'
import { initializeCounters, StatusTotals } from './totals.js'
import { readVersion } from './version.js'

export interface MetricSet {
  /** Counts an event. */
  onEvent(event: MillpondEvent): void
  metering(clock: Clock): Metering
  /** All metrics in Prometheus' text format. @param status updates the gauges, if given */
  text(status?: MetricsSnapshot): Promise<string>
  readonly contentType: string
  readonly histograms: Histograms
}

/**
 * Default gauges of prom-client that are named like counters. Each is only the sum of another
 * gauge, which is kept.
 */
const MISNAMED = ['handles', 'requests', 'resources'].map(kind => `nodejs_active_${kind}_total`)

const promClient = (): typeof Prom => createRequire(import.meta.url)('prom-client') as typeof Prom

export function createMetricSet (hasProcessMetrics = true): MetricSet {
  const { collectDefaultMetrics, Counter, Gauge, Registry } = promClient()
  const registry = new Registry()
  if (hasProcessMetrics) collectDefaultMetrics({ register: registry })
  for (const name of MISNAMED) registry.removeSingleMetric(name)
  const made = <M>(
    Kind: new(config: Prom.CounterConfiguration<string> & Prom.GaugeConfiguration<string>) => M,
    table: Readonly<Record<string, readonly [help: string, labels: readonly string[]]>>
  ): Map<string, M> =>
    new Map(
      Object.entries(table).map((
        [name, [help, labelNames]]
      ) => [name, new Kind({ name, help, labelNames, registers: [registry] })])
    )
  const [counters, gauges] = [made(Counter, COUNTERS), made(Gauge, GAUGES)]
  const count: Count = (name, labels = {}, by = 1) => counters.get(name)?.inc(labels, by)
  const set: SetGauge = (name, labels, value) => gauges.get(name)?.set(labels, value)
  const [histograms, totals] = [new Histograms(), new StatusTotals(count)]
  const build = { version: readVersion(), node_version: process.versions.node }
  /**
   * The consumer groups with their own label. The set is bounded, because a program may create any
   * number of names and a series is never removed.
   */
  const groups = new Set<string>()
  const onDelivered = (cache: string, group: string, records: number): void => {
    const key = `${cache} ${group}`
    if (groups.size < limits.maxStatusItems) groups.add(key)
    const labels = { cache, consumer_group: groups.has(key) ? group : '' }
    count('millpond_consumer_delivered_records_total', labels, records)
  }
  initializeCounters(count)
  return {
    contentType: registry.contentType,
    histograms,
    onEvent (event) {
      if (event.type === 'consumer-started') onDelivered(event.cache, event.consumerGroup, 0)
      if (event.type === 'shard-spilled' || event.type === 'shard-hydrated') {
        const labels = { cache: event.cache, move: event.type }
        histograms.of('millpond_shard_move_seconds', labels).add(event.tookMs)
      }
      countEvent(event, count)
    },
    metering (clock) {
      totals.forget()
      return histograms.metering(clock, {
        onCache: cache => initializeCounters(count, cache),
        onDelivered
      })
    },
    async text (status) {
      if (status !== undefined) {
        // Values of the last scrape must not stay: a consumer group may be gone.
        for (const gauge of gauges.values()) gauge.reset()
        setStatus(status, set)
        totals.follow(status)
      }
      set('millpond_build_info', build, 1)
      return await registry.metrics() + histograms.text()
    }
  }
}

export interface ConnectorCount {
  readonly name: string
  readonly isGauge: boolean
  readonly connector: string
  readonly value: number
}

/** Connectors keep their own counts, so each scrape has a new registry. */
export function textOfCounts (counts: readonly ConnectorCount[]): Promise<string> {
  const { Counter, Gauge, Registry } = promClient()
  const registry = new Registry()
  for (const { name: base, isGauge, connector, value } of counts) {
    const name = isGauge ? base : `${base}_total`
    const [help, labelNames] = ['a counter of a connector', ['connector']]
    const metric = registry.getSingleMetric(name) as Prom.Counter | undefined ??
      new (isGauge ? Gauge : Counter)({ name, help, labelNames, registers: [registry] })
    metric.inc({ connector }, value)
  }
  return registry.metrics()
}
