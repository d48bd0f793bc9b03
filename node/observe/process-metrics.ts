/**
 * The metrics of one node or client, from before it opens until after it has closed (SPEC H1).
 *
 *   createMetrics() --Wiring.metrics--> events and meters --it has opened--> its figures and health
 *
 *   invariants   scrapes that overlap share one status
 *                counts go on when the program opens another node or client after the last
 */
import type { Metering } from '../../engine/calls/meters.js'
import { assertKnown } from '../../engine/checks/known.js'
import { describe } from '../../engine/checks/plain.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { MillpondEvent } from '../events.js'
import type { MetricsSnapshot } from './gauges.js'
import { healthBy, vitalsOf, type Health, type Vitals } from './health.js'
import { createMetricSet, type MetricSet } from './metrics.js'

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
    if (typeof processMetrics !== 'boolean') {
      throw new TypeError(`processMetrics must be true or false, got ${describe(processMetrics)}`)
    }
    if (!Number.isSafeInteger(lagEveryMs) || lagEveryMs < 0) {
      throw new TypeError(`lagEveryMs must be a whole number from 0, got ${describe(lagEveryMs)}`)
    }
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
