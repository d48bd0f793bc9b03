/**
 * The Prometheus metrics and the health of one node or client, from before it opens until after it
 * has closed (SPEC H1, H3).
 *
 * Counters are incremented as events are emitted. Gauges are read from a status at each scrape, so
 * they cost nothing in a process that is not scraped. Labels have low cardinality: a cache, a
 * reason, a phase or a consumer group, but never a key, a shard or a peer.
 *
 * prom-client is loaded only here, and only at its first use, because it would slow down every
 * import of the package.
 *
 * Invariants:
 * - Overlapping scrapes share one status.
 * - Counters continue if the program closes its node or client and opens another.
 */
import { existsSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import type * as Prom from 'prom-client'
import type { Metering } from '../../engine/base/meters.js'
import { assertKnown, describe } from '../../engine/checks/arguments.js'
import { assertBooleans, assertInteger } from '../../engine/checks/options.js'
import { limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { PHASES } from '../../replication/membership/phases.js'
import { REPAIR_CAUSES, REPAIR_PARTS } from '../../replication/repair/sketch-round.js'
import type { MillpondEvent } from '../events.js'
import { COUNTERS, countEvent, GAUGES, Histograms, setStatus, SHARD_MOVES, type Count,
  type CounterName, type MetricsSnapshot, type SetGauge } from './metric-definitions.js'

/*
 * Whether a node or client can do its work, and whether it is ready (SPEC H2).
 *
 * There is no liveness value, because a process that answers is alive. Every problem that is
 * reported here ends by itself or by a change elsewhere, so a restart would only lose what the
 * process holds.
 */

export interface Health {
  /**
   * The same as `/healthz`. False while the process is starting, has no connection, is refused a
   * subscription that it needs, or has a damaged store that no replica can repair, and after it has
   * closed. On a client it is also false while a consumer has no node to read from. Investigate if
   * it is false, but do not restart the process for it.
   */
  readonly isHealthy: boolean
  /**
   * The same as `/readyz`. True if the process is healthy and, for a node, has all its data, can
   * write its stores and is not closing. Do not stop another node until it is true.
   */
  readonly isReady: boolean
  /** Why it is not ready, in one line; undefined while it is ready. */
  readonly reason: string | undefined
}

/** All that health and metrics know of a node or client. */
export interface Vitals {
  readonly isClosed: () => boolean
  readonly isConnected: () => boolean
  /** Describes any other problem that makes it unhealthy. */
  readonly problem: () => string | undefined
  /** Describes why it is not ready although it is healthy. */
  readonly waitsFor: () => string | undefined
  /** The values for one scrape. */
  readonly shown: () => MetricsSnapshot | Promise<MetricsSnapshot>
}

/** By node or client. A WeakMap keeps the vitals out of the public API. */
export const vitalsOf = new WeakMap<object, Vitals>()

/**
 * Returns the current health of a node or client, for a program that serves its own health checks.
 * It sends no message, reads no records and needs no metrics.
 * @param opened the result of `openNode` or `connect`, or undefined until that has resolved
 * @throws TypeError for any other value
 */
export function health (opened: { close(): Promise<void> } | undefined): Health {
  const vitals = opened && vitalsOf.get(opened)
  if (opened === undefined || vitals !== undefined) return healthBy(vitals)
  throw new TypeError(`health takes a node, a client or undefined, got ${describe(opened)}`)
}

function healthBy (vitals: Vitals | undefined): Health {
  const problem = problemOf(vitals)
  const reason = problem ?? vitals?.waitsFor()
  return { isHealthy: problem === undefined, isReady: reason === undefined, reason }
}

function problemOf (vitals: Vitals | undefined): string | undefined {
  if (vitals === undefined) return 'starting'
  if (vitals.isClosed()) return 'closed'
  return vitals.isConnected() ? vitals.problem() : 'not connected to NATS'
}

/*
 * Makes counters behave as Prometheus expects (SPEC H3). Each exists with 0 before it first counts,
 * or `increase` would miss the first failure. None decreases while the process runs.
 */

type ValueOf<T, L extends string> = Extract<MillpondEvent, { type: T }> extends
  Record<L, infer V extends string> ? V : never

/** The compiler refuses a list that lacks a value of the event. */
const valuesOf = <V extends string>(values: Record<V, 0>): string[] => Object.keys(values)

/**
 * The values of each counter's label other than `cache`. A counter that is not listed has no such
 * label, or one with an open set of values, such as a reason, a code or a consumer group.
 */
const LABEL_VALUES: { readonly [name in CounterName]?: readonly string[] } = {
  millpond_members_left_total: valuesOf<ValueOf<'member-left', 'why'>>({
    goodbye: 0,
    silent: 0,
    replaced: 0
  }),
  millpond_conflicts_total: ['name-taken', 'name-lost', 'config-conflict', 'own-incarnation'],
  millpond_group_phases_total: PHASES,
  millpond_upkeep_failures_total: valuesOf<ValueOf<'upkeep-failed', 'work'>>({
    expiry: 0,
    tombstones: 0,
    operations: 0,
    roster: 0,
    groups: 0,
    incarnations: 0,
    scrub: 0,
    split: 0,
    catalog: 0
  }),
  millpond_scrub_differences_total: valuesOf<ValueOf<'scrub-differs', 'verdict'>>({
    outvoted: 0,
    'peer-outvoted': 0,
    'no-majority': 0,
    store: 0
  }),
  millpond_region_link_changes_total: valuesOf<ValueOf<'region-link', 'state'>>({
    linked: 0,
    silent: 0,
    refused: 0
  }),
  millpond_repair_bytes_total: REPAIR_PARTS,
  millpond_repaired_shards_total: REPAIR_CAUSES,
  millpond_shard_moves_total: SHARD_MOVES,
  millpond_shard_move_entries_total: SHARD_MOVES,
  millpond_shard_uses_total: ['hit', 'miss'],
  millpond_tombstones_collected_total: ['yes', 'no'],
  millpond_consumers_ended_total: valuesOf<ValueOf<'consumer-ended', 'why'>>({
    stopped: 0,
    idle: 0,
    stalled: 0,
    closed: 0,
    error: 0
  }),
  millpond_consumer_reset_shards_total: valuesOf<ValueOf<'consumer-reset', 'why'>>({
    floor: 0,
    patience: 0,
    group: 0
  }),
  millpond_change_failures_total: valuesOf<ValueOf<'handler-threw', 'outcome'>>({
    retry: 0,
    'dead-letter': 0,
    stop: 0
  })
}

/** @param cache selects the counters of this cache. Default: those without a cache label */
function initializeCounters (count: Count, cache?: string): void {
  for (const name of Object.keys(COUNTERS) as CounterName[]) {
    const labels: readonly string[] = COUNTERS[name][1]
    if (labels.includes('cache') !== (cache !== undefined)) continue
    const known = cache === undefined ? {} : { cache }
    const other = labels.find(label => label !== 'cache')
    if (other === undefined) count(name, known, 0)
    else for (const value of LABEL_VALUES[name] ?? []) count(name, { ...known, [other]: value }, 0)
  }
}

/** Counts by how much the sums in a status have grown since the last scrape. */
export class StatusTotals {
  readonly #count: Count
  /** At most one for each placement group, and a few for each cache. */
  readonly #last = new Map<string, number>()

  constructor (count: Count) {
    this.#count = count
  }

  follow ({ caches = {} }: MetricsSnapshot): void {
    for (
      const [cache, { fetchedBytes, held, residency, repair, scrub }] of Object.entries(caches)
    ) {
      this.#countGrowth('millpond_fetched_bytes_total', { cache }, fetchedBytes)
      const { waitedMs = 0, urgentBytes = 0 } = caches[cache]?.repairLimits ?? {}
      this.#countGrowth('millpond_repair_wait_seconds_total', { cache }, waitedMs / 1000)
      this.#countGrowth('millpond_repair_urgent_bytes_total', { cache }, urgentBytes)
      this.#countGrowth('millpond_scrub_comparisons_total', { cache }, scrub.compared)
      // Track each placement group separately, because their sum falls when one moves away.
      for (const { group, sequence } of held) {
        this.#countGrowth('millpond_published_batches_total', { cache }, sequence, group)
      }
      this.#countGrowth('millpond_repair_rounds_total', { cache }, repair.rounds)
      this.#countGrowth('millpond_repair_bound_bytes_total', { cache }, repair.boundBytes)
      for (const [part, bytes] of Object.entries(repair.bytes)) {
        this.#countGrowth('millpond_repair_bytes_total', { cache, part }, bytes)
      }
      for (const [cause, shards] of Object.entries(repair.repairedShards)) {
        this.#countGrowth('millpond_repaired_shards_total', { cache, cause }, shards)
      }
      for (const { region, bytes, entries, resets } of caches[cache]?.regions ?? []) {
        this.#countGrowth('millpond_region_bytes_total', { cache, region }, bytes)
        this.#countGrowth('millpond_region_entries_total', { cache, region }, entries)
        this.#countGrowth('millpond_region_resets_total', { cache, region }, resets)
      }
      if (residency === undefined) continue
      this.#countGrowth('millpond_shard_uses_total', { cache, outcome: 'hit' }, residency.hits)
      this.#countGrowth('millpond_shard_uses_total', { cache, outcome: 'miss' }, residency.misses)
    }
  }

  #countGrowth (name: CounterName, labels: Record<string, string>, value: number, part = 0): void {
    const key = [name, ...Object.values(labels), part].join(' ')
    const last = this.#last.get(key) ?? 0
    this.#count(name, labels, value < last ? value : value - last)
    this.#last.set(key, value)
  }

  /**
   * Call it if the next status will come from another incarnation.
   * @param cache default: all
   */
  forget (cache?: string): void {
    for (const key of this.#last.keys()) {
      if (cache === undefined || key.split(' ')[1] === cache) this.#last.delete(key)
    }
  }
}

/**
 * The version of this package. package.json is two levels above this source file, and three above
 * its build.
 */
export function readVersion (): string {
  const file = ['../../package.json', '../../../package.json']
    .map(path => new URL(path, import.meta.url)).find(url => existsSync(url))
  if (file === undefined) throw new Error('package.json of millpond was not found')
  return (JSON.parse(readFileSync(file, 'utf8')) as { version: string }).version
}

interface MetricSet {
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
  /** The caches that were dropped since the last scrape, and not created again. */
  const dropped = new Set<string>()
  async function removeDropped (): Promise<void> {
    for (const counter of dropped.size === 0 ? [] : counters.values()) {
      for (const { labels } of (await counter.get()).values) {
        if (dropped.has(labels['cache'] as string)) counter.remove(labels)
      }
    }
    dropped.clear()
  }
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
      if (event.type === 'cache-created') dropped.delete(event.cache)
      if (event.type === 'cache-dropped') {
        dropped.add(event.cache)
        histograms.forget(event.cache)
        totals.forget(event.cache)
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
      await removeDropped()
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

export interface MetricsOptions {
  /**
   * Whether to include the usual `process_*` and `nodejs_*` metrics. Pass false if your own
   * registry has them. Default: true.
   */
  readonly processMetrics?: boolean
  /**
   * On a node, the shortest pause between two measurements of consumer group lag, in milliseconds,
   * or 0 for none. A scrape starts a measurement, and later scrapes show its result. Each
   * measurement goes through all unread records. Default: 10,000.
   */
  readonly lagEveryMs?: number
}

export interface Metrics {
  /** The current metrics in Prometheus' text format. docs/monitoring.md lists them. */
  text(): Promise<string>
  /** The HTTP content type of that text. */
  readonly contentType: string
  /** The health of the node or client that uses these metrics. See `health()`. */
  health(): Health
}

const OPTIONS: ReadonlySet<string> = new Set<keyof MetricsOptions>(['processMetrics', 'lagEveryMs'])

/**
 * Creates metrics for one node or client at a time. Pass them as `metrics` in the second argument
 * of `openNode` or `connect`. They can be scraped before that. The first call loads prom-client.
 * @throws TypeError for an invalid option
 */
export function createMetrics (options: MetricsOptions = {}): Metrics {
  return new ProcessMetrics(options)
}

export class ProcessMetrics implements Metrics {
  readonly contentType: string
  readonly lagEveryMs: number
  /** Extra values that a command adds to the status for each scrape. */
  more: () => Partial<MetricsSnapshot> = () => ({})
  /** They receive each event after it has been counted. */
  readonly listeners = new Set<(event: MillpondEvent) => void>()
  /** The node or client, from when it has opened until the next one starts to open. */
  opened: object | undefined
  readonly #set: MetricSet
  #vitals: Vitals | undefined
  #scrape: Promise<string> | undefined

  constructor (options: MetricsOptions) {
    assertKnown(options, OPTIONS, 'createMetrics')
    const { processMetrics = true, lagEveryMs = intervals.monitorMs } = options
    assertBooleans({ processMetrics })
    assertInteger('lagEveryMs', lagEveryMs, 0, Infinity, TypeError)
    this.lagEveryMs = lagEveryMs
    this.#set = createMetricSet(processMetrics)
    this.contentType = this.#set.contentType
  }

  /**
   * Call it when a node or client starts to open. @throws TypeError if another open one uses these
   * metrics
   */
  begin (clock: Clock): Metering {
    if (this.#vitals?.isClosed() === false) {
      throw new TypeError(
        'these metrics are already used by an open node or client. Call createMetrics() once ' +
          'for each'
      )
    }
    this.#vitals = this.opened = undefined
    return this.#set.metering(clock)
  }

  readonly onEvent = (event: MillpondEvent): void => {
    this.#set.onEvent(event)
    for (const listener of this.listeners) listener(event)
  }

  get histograms (): MetricSet['histograms'] {
    return this.#set.histograms
  }

  /** Call it when the node or client has opened. */
  show (opened: object): void {
    this.opened = opened
    this.#vitals = vitalsOf.get(opened)
  }

  health (): Health {
    return healthBy(this.#vitals)
  }

  text (): Promise<string> {
    return this.#scrape ??= this.#text().finally(() => this.#scrape = undefined)
  }

  async #text (): Promise<string> {
    const vitals = this.#vitals?.isClosed() === false ? this.#vitals : undefined
    const shown = await vitals?.shown() ?? { consumers: [] }
    const [isConnected, { isReady }] = [vitals?.isConnected() === true, this.health()]
    return await this.#set.text({ ...shown, isConnected, isReady, ...this.more() })
  }
}

/** @throws TypeError if they do not come from createMetrics */
export function checkMetrics (given: unknown): ProcessMetrics {
  if (given instanceof ProcessMetrics) return given
  throw new TypeError(`metrics must be the result of createMetrics(), got ${describe(given)}`)
}
