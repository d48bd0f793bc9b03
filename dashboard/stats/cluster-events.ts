/**
 * Logs changes of the cluster by comparing each view with the previous one. It needs only
 * heartbeats, so the log is complete even without a viewer.
 */
import { intervals } from '../../engine/timing.js'
import type { EventLog } from './event-log.js'
import type { CacheView, ClusterView, PresentNode } from './overview.js'
import { counted, named } from './wording.js'

interface KnownNode {
  readonly state: 'up' | 'down' | 'stopped'
  readonly incarnation?: number
  readonly isStoreFailing?: boolean
  /** When it last had memory pressure. Cleared once the pressure has ended. */
  readonly pressedMs?: number | undefined
}

export class ClusterEvents {
  /** When a failure was last seen that may have made calls fail. By the wall clock. */
  disruptedMs = -Infinity
  #nodes: Map<string, KnownNode> | undefined
  /**
   * A cache is added once it has been fully replicated, so that a start is not logged as an
   * incident.
   */
  #caches = new Map<string, CacheView['state']>()
  #isCutOff = false

  constructor (private readonly log: EventLog) {}

  /** Memory pressure comes and goes within milliseconds, so it counts for a while. */
  isMemoryPressed (node: string): boolean {
    return this.#nodes?.get(node)?.pressedMs !== undefined
  }

  update (view: ClusterView, nowMs: number): void {
    const { isCutOff, nodes, caches } = view
    if (isCutOff !== this.#isCutOff) {
      if (isCutOff) this.log.add('critical', 'This node lost its connection to NATS')
      else this.log.add('good', 'This node is connected to NATS again')
    }
    this.#isCutOff = isCutOff
    this.#updateNodes(view, nowMs)
    this.#updateCaches(caches)
    const isDisrupted = nodes.some(it => it.failingStores.length > 0) ||
      caches.some(it => it.state === 'unknown' || it.state === 'partly-unavailable')
    if (isDisrupted) this.disruptedMs = nowMs
  }

  #updateNodes ({ nodes, absent }: ClusterView, nowMs: number): void {
    const before = this.#nodes
    const now = this.#nodes = new Map<string, KnownNode>()
    if (before === undefined) this.log.add('info', 'This node started')
    for (const node of nodes) {
      const known = before?.get(node.name)
      if (before !== undefined) this.#logArrival(node, known)
      now.set(node.name, this.#upNode(node, known, nowMs))
    }
    for (const { name, state, sinceMs } of absent) {
      const known = before?.get(name)
      // An unknown state is not a change. The node is later compared with its last known state.
      if (state === 'unknown') {
        if (known !== undefined) now.set(name, known)
        continue
      }
      now.set(name, { state })
      if (state === known?.state) continue
      this.disruptedMs = nowMs
      if (state === 'down') this.log.add('critical', `Node ${name} went down`, sinceMs)
      else this.log.add('info', `Node ${name} was stopped`, sinceMs)
    }
  }

  #logArrival ({ name, incarnation }: PresentNode, known: KnownNode | undefined): void {
    if (known === undefined) this.log.add('info', `Node ${name} joined the cluster`)
    else if (known.state !== 'up') this.log.add('good', `Node ${name} is back`)
    else if (known.incarnation !== incarnation) this.log.add('warning', `Node ${name} restarted`)
  }

  #upNode (node: PresentNode, known: KnownNode | undefined, nowMs: number): KnownNode {
    const { name, incarnation, failingStores } = node
    const isStoreFailing = failingStores.length > 0
    if (isStoreFailing && known?.isStoreFailing !== true) {
      const caches = named('cache', failingStores)
      this.log.add('critical', `Node ${name} cannot write to its disk (${caches})`)
    } else if (!isStoreFailing && known?.isStoreFailing === true) {
      this.log.add('good', `Node ${name} can write to its disk again`)
    }
    let pressedMs = known?.pressedMs
    if (node.isMemoryPressed) {
      if (pressedMs === undefined) this.log.add('warning', `Node ${name} is short of memory`)
      pressedMs = nowMs
    } else if (pressedMs !== undefined && nowMs - pressedMs > intervals.dashboardSettleMs) {
      this.log.add('good', `Node ${name} has enough memory again`)
      pressedMs = undefined
    }
    return { state: 'up', incarnation, isStoreFailing, pressedMs }
  }

  #updateCaches (caches: readonly CacheView[]): void {
    const before = this.#caches
    this.#caches = new Map()
    for (const cache of caches) {
      const known = before.get(cache.name)
      if (known === undefined && cache.state !== 'ok') continue
      const state = cache.state === 'unknown' ? known as CacheView['state'] : cache.state
      this.#caches.set(cache.name, state)
      if (known !== undefined && state !== known) this.#logCache(cache, known)
    }
  }

  #logCache ({ name, state, groups, unavailable }: CacheView, before: CacheView['state']): void {
    if (state === 'unreachable') this.log.add('critical', `Cache ${name} became unreachable`)
    else if (state === 'ok') this.log.add('good', `Cache ${name} has all its replicas again`)
    else if (state === 'partly-unavailable') {
      // A cache that was unreachable passes through this state as its node starts.
      if (before === 'unreachable') return
      const some = `${unavailable} of ${counted(groups, 'placement group')}`
      this.log.add('critical', `${some} of ${name} became unavailable`)
    } else if (before !== 'ok') this.log.add('good', `All of ${name} is available again`)
  }
}
