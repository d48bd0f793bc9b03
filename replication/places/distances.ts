/**
 * The distances from this process to the nodes in its view. Every read and write needs them, so
 * they are cached until the view changes or a heartbeat may have become late.
 */
import { elapsedWithSuspendMs, type Clock } from '../../engine/ports.js'
import type { Pace } from '../../engine/timing.js'
import { DISTANCE, distanceBetween, distanceTo, hasLocality, lateFromMs, type NodeInView,
  type Locality } from './nearness.js'

interface NodesInView {
  readonly members: ReadonlyMap<string, NodeInView>
  readonly pace: Pace
  readonly viewVersion: number
}

export class Distances {
  readonly #from: Locality
  readonly #view: NodesInView
  readonly #clock: Clock
  #distances: ReadonlyMap<string, number> = new Map()
  #viewVersion = -1
  #untilMs = -Infinity
  #version = 0

  /** @param from the location of this process. If a node changes it, the view version grows too */
  constructor (from: Locality, view: NodesInView, clock: Clock) {
    this.#from = from
    this.#view = view
    this.#clock = clock
  }

  get from (): Locality {
    return { zone: this.#from.zone, host: this.#from.host }
  }

  /** Refreshes the distances if needed. The number changes whenever a distance has changed. */
  get version (): number {
    if (!hasLocality(this.#from)) return -1
    const { members, pace, viewVersion } = this.#view
    const nowMs = elapsedWithSuspendMs(this.#clock)
    if (viewVersion === this.#viewVersion && nowMs < this.#untilMs) return this.#version
    this.#viewVersion = viewVersion
    this.#untilMs = nowMs + pace.heartbeatMs // a late node may send a heartbeat again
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

  /**
   * The distance as of the last read of `version`.
   * @param isSelf whether the node runs in this process
   */
  to (node: string, isSelf: boolean): number {
    if (!hasLocality(this.#from)) return DISTANCE.far
    if (isSelf) return distanceBetween(this.#from, this.#from)
    return this.#distances.get(node) ?? DISTANCE.late
  }
}
