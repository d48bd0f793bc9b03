/**
 * The lag of consumer groups in the metrics of a node. A look walks through all that waits, so it
 * is bounded here (SPEC H5).
 *
 *   scrape --is a look due?--> one cache after the other --> figures for the scrapes that follow
 *
 *   invariants   no scrape waits for a look, and without scrapes there is none
 *                one look at a time; the rest after it is limits.lagRestFactor times as long
 *                a node has figures only of the caches that it is in charge of
 *                a look that fails leaves no figures: old ones would silence an alert
 */
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import type { MonitoredGroup } from '../../pubsub/admin/monitor-groups.js'
import type { LookedLag } from './gauges.js'

type Looks = AsyncGenerator<MonitoredGroup[], void, undefined>

export interface LagLookParts {
  readonly clock: Clock
  readonly limits: Pick<Limits, 'lagRestFactor' | 'maxStatusItems'>
  /** The shortest rest between two looks. */
  readonly everyMs: number
  /** The caches that no other node looks at. */
  readonly inCharge: () => readonly string[]
  /** Each of its steps is one look, without a pause before it. */
  readonly monitor: (cache: string) => Looks
}

export class LagLooks {
  readonly #parts: LagLookParts
  /** By cache. They remember the look before, for the trend. */
  readonly #looks = new Map<string, Looks>()
  readonly #found = new Map<string, LookedLag>()
  #dueMs = -Infinity

  constructor (parts: LagLookParts) {
    this.#parts = parts
  }

  /** The figures of the last look. Begins the next one where that is due. */
  scraped (): LookedLag[] {
    const caches = this.#parts.inCharge()
    for (const cache of this.#found.keys()) if (!caches.includes(cache)) this.#found.delete(cache)
    const isDue = caches.length > 0 && this.#parts.clock.monotonicMs() >= this.#dueMs
    if (isDue) void this.#lookAtAll(caches)
    return caches.map(cache => this.#found.get(cache) ?? { cache, groups: [], atMs: 0 })
  }

  /** Never rejects. */
  async #lookAtAll (caches: readonly string[]): Promise<void> {
    const { clock, limits, everyMs } = this.#parts
    const begunMs = clock.monotonicMs()
    this.#dueMs = Infinity
    for (const cache of caches) await this.#look(cache)
    const nowMs = clock.monotonicMs()
    this.#dueMs = nowMs + Math.max(everyMs, (nowMs - begunMs) * limits.lagRestFactor)
  }

  async #look (cache: string): Promise<void> {
    const { clock, limits, monitor } = this.#parts
    try {
      const looks = this.#looks.get(cache) ?? monitor(cache)
      this.#looks.set(cache, looks)
      const { done, value } = await looks.next()
      if (done === true) return // the node closes
      const groups = value.sort((a, b) => b.lag.ageMs - a.lag.ageMs).slice(0, limits.maxStatusItems)
      this.#found.set(cache, { cache, groups, atMs: clock.wallMs() })
    } catch {
      // The time of the last good look stays, and an alert tells that it grows old.
      this.#looks.delete(cache)
      this.#found.set(cache, { cache, groups: [], atMs: this.#found.get(cache)?.atMs ?? 0 })
    }
  }
}
