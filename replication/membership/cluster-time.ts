/**
 * The time that the nodes agree on, as one process knows it: the median of the wall clocks that it
 * hears, its own included where it is a node. Of an even number the earlier of the two in the
 * middle counts. So one clock that is a day ahead or minutes slow moves nothing.
 *
 * Heartbeats carry the wall clock of their node. From one arriving to the next, time goes on by the
 * monotonic clock of this process, and while its machine is suspended. A heartbeat that was late on
 * its way makes its node's clock look slow, never fast; so of the last few of a node the one that
 * makes it the fastest counts.
 *
 * A client has often heard only some of the nodes, as when it has just connected, and the clock of
 * one of two may be the wrong one. Heartbeats therefore also carry the time by which their node
 * goes, and a client takes the median of those: the node with the wrong clock goes by the right
 * time, as the others do.
 *
 *   no node was heard     the process has its own wall clock alone, and goes by it
 *   a node has left       its clock counts for silentClockMs: a process that is cut off, or left
 *                         with one other in a rolling restart, must not begin to go by a clock
 *                         that is wrong
 *   a node joins          it takes the place of a silent one whose clock was like its own: a
 *                         machine that comes back under ever new names has one vote
 */
import type { SharedTime } from '../../engine/base/hlc.js'
import { goneByMs, type Clock } from '../../engine/ports.js'
import type { Limits } from '../../engine/limits.js'
import { intervals, type Pace } from '../../engine/timing.js'
import type { Heartbeat } from './heartbeat.js'

export interface ClusterTimeOptions {
  readonly clock: Clock
  readonly limits: Pick<Limits, 'maxMembers' | 'maxNodesNamed'>
  /** The name of this node; a client has none, and its own clock does not count. */
  readonly self: string | undefined
  /** By which nodes are judged now. */
  readonly pace: () => Pick<Pace, 'heartbeatMs'>
}

interface HeardClock {
  /** The time that each of its last heartbeats said, less the time that had gone by here. */
  readonly offsetsMs: number[]
  /** On the monotonic clock: a node that was heard before a suspension is not forgotten for it. */
  heardMs: number
}

export class ClusterTime implements SharedTime {
  readonly #options: ClusterTimeOptions
  readonly #heard = new Map<string, HeardClock>()
  /** From the time that has gone by here to that of the nodes; undefined where none was heard. */
  #offsetMs: number | undefined

  constructor (options: ClusterTimeOptions) {
    this.#options = options
  }

  nowMs (): number {
    const { clock } = this.#options
    return this.#offsetMs === undefined
      ? clock.wallMs()
      : goneByMs(this.#options.clock) + this.#offsetMs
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
   * A heartbeat of another node. It has no time if that node's clock shows an impossible one.
   * @param waitedMs how long it may have waited while this process or its link stood still. There
   *   may be hundreds of these, so none of them makes a clock look slower than it can be
   */
  heard (
    id: string,
    { wallMs, timeMs }: Pick<Heartbeat, 'wallMs' | 'timeMs'>,
    waitedMs = 0
  ): void {
    const { clock, self, limits: { maxMembers } } = this.#options
    const saidMs = self === undefined ? timeMs ?? wallMs : wallMs
    if (saidMs === undefined) return
    const nowMs = clock.monotonicMs()
    const heard = this.#heard.get(id) ?? { offsetsMs: [], heardMs: nowMs }
    const offsetMs = this.#offsetOf(id, saidMs - goneByMs(clock), waitedMs)
    if (offsetMs === undefined) return
    if (!this.#heard.has(id)) this.#forgetForerunner(offsetMs)
    if (!this.#heard.has(id) && this.#heard.size >= maxMembers) return
    heard.offsetsMs.push(offsetMs)
    if (heard.offsetsMs.length > intervals.clockBeats) heard.offsetsMs.shift()
    heard.heardMs = nowMs
    this.#heard.set(id, heard)
    this.look()
  }

  /** The offset that counts of a heartbeat; undefined where its wait may be why it looks slow. */
  #offsetOf (id: string, saidMs: number, waitedMs: number): number | undefined {
    if (waitedMs === 0) return saidMs
    const leastMs = this.#leastOldOffsetMs(id)
    if (saidMs >= leastMs) return saidMs
    // No wait explains a day. A busy node would go by its own clock for as long as it is in doubt.
    return !this.#heard.has(id) && saidMs + waitedMs < leastMs ? saidMs + waitedMs : undefined
  }

  /**
   * Below this offset a heartbeat that may be old does not count. Its node may have come and gone
   * meanwhile, and then no new heartbeat puts it right. A client that has heard no node has no
   * better time.
   */
  #leastOldOffsetMs (id: string): number {
    const { clock, self } = this.#options
    const heard = this.#heard.get(id)
    if (heard !== undefined) return Math.max(...heard.offsetsMs)
    if (self === undefined && !this.isShared) return -Infinity
    return this.nowMs() - goneByMs(clock) - intervals.clockAgreesMs
  }

  /**
   * Forgets the silent clock that is nearest to that of a newcomer, if it may be the same one: it
   * shows the same time, or is nearer to the newcomer than to the others. A newcomer listens for
   * longer than a heartbeat, so its last life has been silent for that long. A node that was only
   * late counts again with its next heartbeat.
   */
  #forgetForerunner (offsetMs: number): void {
    const { clock, pace } = this.#options
    const silentSinceMs = clock.monotonicMs() - pace().heartbeatMs
    let nearest: { readonly id: string, readonly apartMs: number } | undefined
    for (const [id, { offsetsMs, heardMs }] of this.#heard) {
      const itsMs = Math.max(...offsetsMs)
      const apartMs = Math.abs(itsMs - offsetMs)
      const wrongMs = Math.abs(itsMs - (this.#offsetMs ?? itsMs))
      const isLike = apartMs < Math.max(intervals.clockDiffersMs, wrongMs)
      if (heardMs < silentSinceMs && isLike && apartMs < (nearest?.apartMs ?? Infinity)) {
        nearest = { id, apartMs }
      }
    }
    if (nearest !== undefined) this.#heard.delete(nearest.id)
  }

  /** Call it now and then: old clocks are forgotten, and this process's own may have been set. */
  look (): void {
    const { clock, self } = this.#options
    const nowMs = clock.monotonicMs()
    for (const [id, { heardMs }] of this.#heard) {
      if (nowMs - heardMs > intervals.silentClockMs) this.#heard.delete(id)
    }
    if (this.#heard.size === 0) {
      this.#offsetMs = undefined
      return
    }
    const heard = [...this.#heard.values()]
    const offsetsMs = heard.map(({ offsetsMs: last }) => Math.max(...last))
    if (self !== undefined) offsetsMs.push(clock.wallMs() - goneByMs(this.#options.clock))
    offsetsMs.sort((a, b) => a - b)
    this.#offsetMs = offsetsMs[(offsetsMs.length - 1) >>> 1]
  }
}
