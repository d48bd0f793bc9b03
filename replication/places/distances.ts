/**
 * The distances from one process to the nodes in its view. Each write and read asks for them, so
 * they are worked out anew only when the view has changed, or a heartbeat may have become late.
 */
import { goneByMs, type Clock } from '../../engine/ports.js'
import type { Pace } from '../../engine/timing.js'
import { DISTANCE, distanceBetween, distanceTo, isPlaced, lateFromMs, type HeardNode,
  type Whereabouts } from './nearness.js'

interface HeardNodes {
  readonly members: ReadonlyMap<string, HeardNode>
  readonly pace: Pace
  readonly viewVersion: number
}

export class Distances {
  readonly #from: Whereabouts
  readonly #view: HeardNodes
  readonly #clock: Clock
  #distances: ReadonlyMap<string, number> = new Map()
  #viewVersion = -1
  #untilMs = -Infinity
  #version = 0

  /** @param from that of a node may change, and the version of the view grows then */
  constructor (from: Whereabouts, view: HeardNodes, clock: Clock) {
    this.#from = from
    this.#view = view
    this.#clock = clock
  }

  get from (): Whereabouts {
    return { zone: this.#from.zone, host: this.#from.host }
  }

  /** Looks at the view. The number changes whenever a distance has changed. */
  get version (): number {
    if (!isPlaced(this.#from)) return -1
    const { members, pace, viewVersion } = this.#view
    const nowMs = goneByMs(this.#clock)
    if (viewVersion === this.#viewVersion && nowMs < this.#untilMs) return this.#version
    this.#viewVersion = viewVersion
    this.#untilMs = nowMs + pace.heartbeatMs // a late node may be heard again
    const distances = new Map<string, number>()
    for (const [id, node] of members) {
      const distance = distanceTo(node, this.#from, pace, nowMs)
      distances.set(id, distance)
      if (distance !== this.#distances.get(id)) this.#version++
      if (distance === DISTANCE.late) continue
      this.#untilMs = Math.min(this.#untilMs, lateFromMs(node, pace))
    }
    this.#distances = distances
    return this.#version
  }

  /** As of the last look. @param isSelf whether the node runs in this process */
  to (node: string, isSelf: boolean): number {
    if (!isPlaced(this.#from)) return DISTANCE.far
    if (isSelf) return distanceBetween(this.#from, this.#from)
    return this.#distances.get(node) ?? DISTANCE.late
  }
}
