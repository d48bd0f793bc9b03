/**
 * The consumer groups of one cache, with the history of their lag. A poll goes through all unread
 * records, so only a viewer starts one, and the pause after it grows with its duration (SPEC W4).
 */
import { ClosedError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import type { MonitoredGroup } from '../../pubsub/admin/monitor-groups.js'
import { SharedPoll, type Polled } from './shared-poll.js'

export type LagPoint = readonly [atMs: number, keys: number, ageMs: number]

export interface ListedGroups {
  /** The limits.maxStatusItems that are furthest behind, sorted by name. */
  readonly groups: readonly MonitoredGroup[]
  readonly unlisted: number
}

export class GroupLags {
  readonly #poll: SharedPoll<ListedGroups>
  /** By group, the last limits.maxRecentPoints polls. */
  #histories = new Map<string, readonly LagPoint[]>()
  /** It remembers earlier polls, for the trend. */
  #monitor: AsyncGenerator<MonitoredGroup[], void, undefined> | undefined
  /** By group, what an action has changed, until a poll that began after it has ended. */
  readonly #changes = new Map<string, Partial<MonitoredGroup>>()

  constructor (
    private readonly cache: Cache,
    private readonly clock: Clock,
    private readonly limits: Limits
  ) {
    const pauseMs = (tookMs: number): number =>
      Math.max(intervals.dashboardPollMs, tookMs * limits.dashboardRestFactor)
    this.#poll = new SharedPoll(clock, () => this.#next(), pauseMs)
  }

  read (): Polled<ListedGroups> {
    const polled = this.#poll.read()
    if (polled.value === undefined || this.#changes.size === 0) return polled
    const groups = polled.value.groups.map(it => ({ ...it, ...this.#changes.get(it.name) }))
    return { ...polled, value: { ...polled.value, groups } }
  }

  /** An action has changed a group. Viewers see that at once, however long a poll takes. */
  changed (group: string, change: Partial<MonitoredGroup>): void {
    this.#changes.set(group, { ...this.#changes.get(group), ...change })
    this.#poll.invalidate()
  }

  /**
   * Call it while the cache is unreachable, so that a failed poll is repeated as soon as it is
   * back.
   */
  interrupted (): void {
    this.#poll.invalidate()
  }

  historyOf (group: string): readonly LagPoint[] {
    return this.#histories.get(group) ?? []
  }

  async #next (): Promise<ListedGroups> {
    const { maxStatusItems, maxRecentPoints } = this.limits
    const monitor = this.#monitor ?? this.cache.monitorGroups({ everyMs: 1 })
    const earlier = new Map(this.#changes)
    this.#monitor = undefined // a generator that throws has ended
    const { done, value } = await monitor.next()
    if (done === true) throw new ClosedError('the node closes')
    this.#monitor = monitor
    for (const [name, change] of earlier) {
      if (this.#changes.get(name) === change) this.#changes.delete(name)
    }
    const groups = value.sort((a, b) => b.lag.ageMs - a.lag.ageMs).slice(0, maxStatusItems)
      .sort((a, b) => a.name < b.name ? -1 : 1)
    const atMs = Math.round(this.clock.wallMs())
    this.#histories = new Map(groups.map(({ name, lag }) => {
      const point: LagPoint = [atMs, lag.keys, lag.ageMs]
      return [name, [...this.historyOf(name), point].slice(-maxRecentPoints)]
    }))
    return { groups, unlisted: value.length - groups.length }
  }
}
