/**
 * Samples the lag of consumer groups for a node's metrics. A sample goes through all unread
 * records, so its cost is bounded here (SPEC H5). A scrape starts a sample if one is due, and later
 * scrapes show the result.
 *
 * Invariants:
 * - No scrape waits for a sample, and without scrapes there are no samples.
 * - One sample runs at a time, and the pause after it is at least limits.lagRestFactor times its
 *   duration.
 * - A node reports only the caches that are assigned to it.
 * - A failed sample leaves no values, because old ones would silence an alert.
 */
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import type { MonitoredGroup } from '../../pubsub/admin/monitor-groups.js'
import type { LagSample } from './gauges.js'

type LagMonitor = AsyncGenerator<MonitoredGroup[], void, undefined>

export interface LagSamplerParts {
  readonly clock: Clock
  readonly limits: Pick<Limits, 'lagRestFactor' | 'maxStatusItems'>
  /** The shortest pause between two samples. */
  readonly everyMs: number
  /** The caches whose lag this node samples. */
  readonly assignedCaches: () => readonly string[]
  /** Each step of the generator takes one sample, without a pause before it. */
  readonly monitor: (cache: string) => LagMonitor
}

export class LagSampler {
  readonly #parts: LagSamplerParts
  /** By cache. Each remembers its previous sample, for the trend. */
  readonly #measurements = new Map<string, LagMonitor>()
  readonly #samples = new Map<string, LagSample>()
  #dueMs = -Infinity

  constructor (parts: LagSamplerParts) {
    this.#parts = parts
  }

  /** Returns the latest samples, and starts the next one if it is due. */
  scraped (): LagSample[] {
    const caches = this.#parts.assignedCaches()
    for (const cache of this.#samples.keys()) if (!caches.includes(cache)) this.#samples.delete(cache)
    const isDue = caches.length > 0 && this.#parts.clock.monotonicMs() >= this.#dueMs
    if (isDue) void this.#sampleAll(caches)
    return caches.map(cache => this.#samples.get(cache) ?? { cache, groups: [], atMs: 0 })
  }

  /** Never rejects. */
  async #sampleAll (caches: readonly string[]): Promise<void> {
    const { clock, limits, everyMs } = this.#parts
    const begunMs = clock.monotonicMs()
    this.#dueMs = Infinity
    for (const cache of caches) await this.#sample(cache)
    const nowMs = clock.monotonicMs()
    this.#dueMs = nowMs + Math.max(everyMs, (nowMs - begunMs) * limits.lagRestFactor)
  }

  async #sample (cache: string): Promise<void> {
    const { clock, limits, monitor } = this.#parts
    try {
      const measurements = this.#measurements.get(cache) ?? monitor(cache)
      this.#measurements.set(cache, measurements)
      const { done, value } = await measurements.next()
      if (done === true) return // the node is closing
      const groups = value.sort((a, b) => b.lag.ageMs - a.lag.ageMs).slice(0, limits.maxStatusItems)
      this.#samples.set(cache, { cache, groups, atMs: clock.wallMs() })
    } catch {
      // Keep the time of the last good sample, so that an alert can detect that it is getting old.
      this.#measurements.delete(cache)
      this.#samples.set(cache, { cache, groups: [], atMs: this.#samples.get(cache)?.atMs ?? 0 })
    }
  }
}
