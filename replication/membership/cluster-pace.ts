/**
 * The heartbeat interval and failure timeout that this process applies to other nodes (SPEC R13).
 * Every heartbeat carries its node's configuration, and the largest values in view apply to all. So
 * during a rolling change, nodes that have not restarted yet do not declare a node failed whose
 * heartbeats are slower by design. Once the nodes agree again, their common values apply.
 *
 * A node includes its own configuration. A client adopts the values of the cluster, and uses its
 * own configuration only as a minimum.
 *
 * An event is emitted when the nodes begin to differ, and when they agree again. A flapping node
 * would cause endless events, so only a few are emitted in a minute, and the final state is
 * reported after that minute.
 */
import type { Clock } from '../../engine/ports.js'
import { intervals, slowerPace, type Pace } from '../../engine/timing.js'
import type { OnEvent, TimingOfNodes } from '../events.js'
import type { Member } from './heartbeat.js'

export interface ClusterPaceOptions {
  /** The configuration of this process. */
  readonly configured: Pace
  /** The name of this node or, for a client, the smallest values that it accepts. */
  readonly self: { readonly id: string } | { readonly minimumPace: Pace }
  readonly clock: Clock
  readonly onEvent: OnEvent
}

const AGREED = 'agreed'

export class ClusterPace {
  readonly #options: ClusterPaceOptions
  #pace: Pace
  /** The last reported state: the values that apply while nodes differ, or AGREED. */
  #reported = AGREED
  /** The times of the events within the last timingToldMs. */
  #reportedAtMs: number[] = []

  constructor (options: ClusterPaceOptions) {
    this.#options = options
    this.#pace = options.configured
  }

  get pace (): Pace {
    return this.#pace
  }

  /**
   * Call this whenever a member joins, leaves or changes its timing. Also call it periodically, to
   * emit an event that the rate limit has held back.
   */
  look (members: Iterable<Member>): void {
    const { configured, self } = this.#options
    const all = [...members]
    const own = 'id' in self || all.length === 0 ? configured : self.minimumPace
    this.#pace = all.reduce((most, { pace }) => slowerPace(most, pace), own)
    this.#report(this.#timings(all))
  }

  #report (timings: readonly TimingOfNodes[]): void {
    const { onEvent } = this.#options
    const { heartbeatMs, failureTimeoutMs } = this.#pace
    const differs = timings.length > 1
    const now = differs ? `${heartbeatMs} ${failureTimeoutMs}` : AGREED
    if (now === this.#reported || !this.#mayReport()) return
    this.#reported = now
    if (differs) onEvent({ type: 'timing-differs', heartbeatMs, failureTimeoutMs, timings })
    else onEvent({ type: 'timing-agrees', heartbeatMs, failureTimeoutMs })
  }

  #mayReport (): boolean {
    const nowMs = this.#options.clock.monotonicMs()
    this.#reportedAtMs = this.#reportedAtMs.filter(atMs => nowMs - atMs < intervals.timingToldMs)
    if (this.#reportedAtMs.length >= intervals.timingToldTimes) return false
    this.#reportedAtMs.push(nowMs)
    return true
  }

  /** The distinct configurations of the nodes in view. */
  #timings (members: readonly Member[]): TimingOfNodes[] {
    const { configured, self } = this.#options
    const nodes = members.map(({ id, pace }) => ({ id, pace }))
    if ('id' in self) nodes.push({ id: self.id, pace: configured })
    const timings = new Map<string, { pace: Pace, nodes: string[] }>()
    for (const { id, pace } of nodes) {
      const name = `${pace.heartbeatMs} ${pace.failureTimeoutMs}`
      const same = timings.get(name)
      if (same === undefined) timings.set(name, { pace, nodes: [id] })
      else same.nodes.push(id)
    }
    return [...timings.values()].map(({ pace, nodes: of }) => ({
      heartbeatMs: pace.heartbeatMs,
      failureTimeoutMs: pace.failureTimeoutMs,
      nodes: of.sort()
    }))
  }
}
