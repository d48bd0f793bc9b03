/**
 * Cluster time, as one process knows it: the median of the wall clocks of the nodes, including its
 * own if it is a node. With an even number, the earlier of the two middle clocks counts. So one
 * clock that is a day ahead or minutes behind has no effect.
 *
 * Heartbeats carry the wall clock of their node. Between two of them, time advances by the
 * monotonic clock of this process, plus any time that its machine was suspended. A delayed
 * heartbeat makes its node's clock appear slow, never fast. So of a node's last few heartbeats, the
 * one with the fastest clock counts.
 *
 * A client often knows only some of the nodes, for example just after it has connected, and one of
 * two clocks may be the wrong one. Heartbeats therefore also carry their node's cluster time, and a
 * client takes the median of those. Even a node with a wrong clock has the right cluster time.
 *
 * - If no other node is known, the process uses its own wall clock.
 * - If a node leaves, its clock still counts for SILENT_CLOCK_MS. Otherwise a process that is cut
 *   off, or left with one peer during a rolling restart, could begin to follow a wrong clock.
 * - If a node joins, it replaces a silent node with a similar clock. So a machine that keeps
 *   returning under new names has only one vote.
 */
import type { SharedTime } from '../../engine/base/hlc.js'
import type { Limits } from '../../engine/limits.js'
import { elapsedWithSuspendMs, type Clock } from '../../engine/ports.js'
import { intervals, type Pace } from '../../engine/timing.js'
import type { OnEvent } from '../events.js'
import type { Heartbeat } from './heartbeat.js'

export interface ClusterTimeOptions {
  readonly clock: Clock
  readonly limits: Pick<Limits, 'maxMembers' | 'maxNodesNamed'>
  /** The name of this node. Undefined for a client, whose own clock does not count. */
  readonly self: string | undefined
  /** The heartbeat interval that currently applies. */
  readonly pace: () => Pick<Pace, 'heartbeatMs'>
}

interface PeerClock {
  /**
   * For each of its last heartbeats, the time that it carried minus the local elapsed time
   * (elapsedWithSuspendMs).
   */
  readonly offsetsMs: number[]
  /**
   * The arrival of its last heartbeat. This uses the monotonic clock, so that a suspension of this
   * machine does not expire the node.
   */
  heardMs: number
}

/**
 * A wall clock that differs from those of the nodes by more than this is reported. A late
 * heartbeat causes a smaller apparent skew, and a clock that is off by this much still timestamps
 * its writes within limits.maxFutureMs.
 */
const CLOCK_DIFFERS_MS = 10_000
/**
 * A skewed clock counts as correct again below this, so that one near the threshold is not reported
 * repeatedly.
 */
const CLOCK_AGREES_MS = 5000
/**
 * A node's clock is estimated from the fastest of its last 4 heartbeats, because a late heartbeat
 * makes a clock look slow. A clock that was set back is noticed after as many heartbeats.
 */
export const CLOCK_HEARTBEATS = 4
/**
 * How long the clock of a departed node still counts: longer than a restart or a typical network
 * outage.
 */
export const SILENT_CLOCK_MS = 600_000

export class ClusterTime implements SharedTime {
  readonly #options: ClusterTimeOptions
  readonly #heard = new Map<string, PeerClock>()
  /** Cluster time minus local elapsed time. Undefined if no other node's clock is known. */
  #offsetMs: number | undefined

  constructor (options: ClusterTimeOptions) {
    this.#options = options
  }

  nowMs (): number {
    const { clock } = this.#options
    return this.#offsetMs === undefined
      ? clock.wallMs()
      : elapsedWithSuspendMs(this.#options.clock) + this.#offsetMs
  }

  get isShared (): boolean {
    return this.#offsetMs !== undefined
  }

  get owner (): string {
    return this.#options.self ?? 'this client'
  }

  get name (): string {
    if (!this.isShared) return `the clock of ${this.owner}, which reaches no node`
    const { self, limits: { maxNodesNamed } } = this.#options
    const nodes = [...self === undefined ? [] : [self], ...this.#heard.keys()].sort()
    const more = nodes.length > maxNodesNamed ? ` and ${nodes.length - maxNodesNamed} more` : ''
    return `the ${self === undefined ? 'time' : 'median clock'} of ${
      nodes.slice(0, maxNodesNamed).join(', ')
    }${more}`
  }

  /**
   * Takes the time from another node's heartbeat. It has none if that node's clock shows an
   * impossible time.
   * @param waitedMs how long the heartbeat may have been queued while this process or its link was
   *   stalled. There may be hundreds of such heartbeats, and they must not make a clock appear slow
   */
  heard (
    id: string,
    { wallMs, timeMs }: Pick<Heartbeat, 'wallMs' | 'timeMs'>,
    waitedMs = 0
  ): void {
    const { clock, self, limits: { maxMembers } } = this.#options
    const reportedMs = self === undefined ? timeMs ?? wallMs : wallMs
    if (reportedMs === undefined) return
    const nowMs = clock.monotonicMs()
    const heard = this.#heard.get(id) ?? { offsetsMs: [], heardMs: nowMs }
    const offsetMs = this.#offsetOf(id, reportedMs - elapsedWithSuspendMs(clock), waitedMs)
    if (offsetMs === undefined) return
    if (!this.#heard.has(id)) this.#forgetPredecessor(offsetMs)
    if (!this.#heard.has(id) && this.#heard.size >= maxMembers) return
    heard.offsetsMs.push(offsetMs)
    if (heard.offsetsMs.length > CLOCK_HEARTBEATS) heard.offsetsMs.shift()
    heard.heardMs = nowMs
    this.#heard.set(id, heard)
    this.check()
  }

  /**
   * The offset to use for a heartbeat. Undefined if it may only appear slow because it was queued.
   */
  #offsetOf (id: string, reportedMs: number, waitedMs: number): number | undefined {
    if (waitedMs === 0) return reportedMs
    const leastMs = this.#leastOldOffsetMs(id)
    if (reportedMs >= leastMs) return reportedMs
    // A new clock that is slower than queueing can explain still counts. Otherwise a busy node
    // would use its own clock for as long as its heartbeats may be stale.
    return !this.#heard.has(id) && reportedMs + waitedMs < leastMs
      ? reportedMs + waitedMs
      : undefined
  }

  /**
   * The smallest offset that is accepted from a possibly stale heartbeat. Its node may have joined
   * and left during the stall, and then no fresh heartbeat would correct a slow value. A client
   * that knows no node's clock accepts any offset, since it has no better time.
   */
  #leastOldOffsetMs (id: string): number {
    const { clock, self } = this.#options
    const heard = this.#heard.get(id)
    if (heard !== undefined) return Math.max(...heard.offsetsMs)
    if (self === undefined && !this.isShared) return -Infinity
    return this.nowMs() - elapsedWithSuspendMs(clock) - CLOCK_AGREES_MS
  }

  /**
   * Forgets the silent clock that is closest to a new node's clock, if both may be the same
   * machine: it shows the same time, or is closer to the new clock than to cluster time. A joining
   * node listens for longer than a heartbeat interval, so its previous incarnation has been silent
   * for at least that long. A node that was merely late counts again with its next heartbeat.
   */
  #forgetPredecessor (offsetMs: number): void {
    const { clock, pace } = this.#options
    const silentSinceMs = clock.monotonicMs() - pace().heartbeatMs
    let nearest: { readonly id: string, readonly apartMs: number } | undefined
    for (const [id, { offsetsMs, heardMs }] of this.#heard) {
      const itsMs = Math.max(...offsetsMs)
      const apartMs = Math.abs(itsMs - offsetMs)
      const wrongMs = Math.abs(itsMs - (this.#offsetMs ?? itsMs))
      const isLike = apartMs < Math.max(CLOCK_DIFFERS_MS, wrongMs)
      if (heardMs < silentSinceMs && isLike && apartMs < (nearest?.apartMs ?? Infinity)) {
        nearest = { id, apartMs }
      }
    }
    if (nearest !== undefined) this.#heard.delete(nearest.id)
  }

  /**
   * Recomputes the median. Call this periodically: silent clocks expire, and the local clock may
   * have been set.
   */
  check (): void {
    const { clock, self } = this.#options
    const nowMs = clock.monotonicMs()
    for (const [id, { heardMs }] of this.#heard) {
      if (nowMs - heardMs > SILENT_CLOCK_MS) this.#heard.delete(id)
    }
    if (this.#heard.size === 0) {
      this.#offsetMs = undefined
      return
    }
    const heard = [...this.#heard.values()]
    const offsetsMs = heard.map(({ offsetsMs: last }) => Math.max(...last))
    if (self !== undefined) {
      offsetsMs.push(clock.wallMs() - elapsedWithSuspendMs(this.#options.clock))
    }
    offsetsMs.sort((a, b) => a - b)
    this.#offsetMs = offsetsMs[(offsetsMs.length - 1) >>> 1]
  }
}

/*
 * Emits an event when the wall clock of this process differs from cluster time, and when it agrees
 * again. One wrong clock has no effect while most others are right, so it would otherwise go
 * unnoticed until a second one is wrong.
 */

export interface ClockWatchOptions {
  readonly clock: Clock
  readonly time: SharedTime
  readonly onEvent: OnEvent
}

export class ClockWatch {
  readonly #options: ClockWatchOptions
  #differs = false
  #reportedMs = -Infinity

  constructor (options: ClockWatchOptions) {
    this.#options = options
  }

  /**
   * Call this periodically. Events are rate-limited, in case the clock keeps crossing the
   * threshold.
   */
  check (): void {
    const { clock, time, onEvent } = this.#options
    const aheadMs = time.isShared ? Math.round(clock.wallMs() - time.nowMs()) : 0
    const { timingReportMs } = intervals
    const differs = Math.abs(aheadMs) > (this.#differs ? CLOCK_AGREES_MS : CLOCK_DIFFERS_MS)
    const nowMs = clock.monotonicMs()
    if (differs === this.#differs || nowMs - this.#reportedMs < timingReportMs) return
    this.#differs = differs
    this.#reportedMs = nowMs
    onEvent(
      differs
        ? { type: 'clock-differs', aheadMs, from: time.name }
        : { type: 'clock-agrees', aheadMs, from: time.name }
    )
  }
}
