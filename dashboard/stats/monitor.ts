/**
 * Watches the cluster from one open node, and keeps the results that all viewers share (SPEC W4).
 * `update` reads only heartbeats. Requests to other nodes are made for viewers alone.
 */
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { describeMember } from '../../node/lifecycle/node-state.js'
import type { LocalNode } from '../../node/lifecycle/local-node.js'
import { health, readVersion } from '../../node/observe/metrics.js'
import type { MonitoredGroup } from '../../pubsub/admin/consumer-groups.js'
import type { DepartedNode } from '../../pubsub/protocol/status.js'
import { readersOf } from '../records/records.js'
import { alertsOf, DataLosses } from './alerts.js'
import { ClusterEvents, type EventLog, Operations } from './event-log.js'
import { ClusterHeat, type HeatMap, GroupLags, type LagPoint, type History, type Throughput,
  liveCachesOf, liveNodesOf, type LiveCache, NodeStatuses } from './collectors.js'
import { viewOf, type LiveCluster, type CacheView, type ClusterView,
  type Overview } from './cluster-view.js'

export interface MonitorParts {
  readonly clock: Clock
  readonly limits: Limits
  /** False if the node is configured not to measure the lag of consumer groups. */
  readonly readsLag: boolean
  readonly log: EventLog
  readonly recent: History
}

export class Monitor {
  readonly #version = readVersion()
  readonly #statuses: NodeStatuses
  readonly #events: ClusterEvents
  readonly #operations: Operations
  /** Both by cache, for those that viewers have asked for. */
  readonly #heat = new Map<string, ClusterHeat>()
  readonly #lags = new Map<string, GroupLags>()
  readonly #losses = new DataLosses()
  #overview: { readonly json: string, readonly atMs: number } | undefined

  constructor (readonly node: LocalNode, private readonly parts: MonitorParts) {
    this.#statuses = new NodeStatuses(node, parts.clock, parts.limits)
    this.#events = new ClusterEvents(parts.log)
    this.#operations = new Operations(parts.log)
  }

  /** Logs what has changed in the cluster. Call it each second. */
  update (): LiveCluster {
    const live = this.#live()
    const view = viewOf(live)
    this.#events.update(view, live.atMs)
    this.#operations.update(live, view)
    for (const byCache of [this.#heat, this.#lags]) {
      for (const name of byCache.keys()) if (!live.caches.has(name)) byCache.delete(name)
    }
    return live
  }

  #live (): LiveCluster {
    const { membership: { isCutOff, members }, departures } = this.node.inside
    const nodes = liveNodesOf(this.node)
    // Membership keeps its peers for the failure timeout after the connection is lost.
    const unheard = [...isCutOff ? members.values() : []]
      .map((member): DepartedNode => ({ ...describeMember(member), state: 'unknown', agoMs: 0 }))
    return {
      atMs: Math.round(this.parts.clock.wallMs()),
      isCutOff,
      nodes,
      caches: liveCachesOf(nodes),
      departed: [...departures?.list() ?? [], ...unheard]
    }
  }

  /** The caches that a node which is up runs. */
  get caches (): ReadonlyMap<string, LiveCache> {
    return liveCachesOf(liveNodesOf(this.node))
  }

  /** An Overview as JSON. Viewers share it for a quarter of a second. */
  get overviewJson (): string {
    const atMs = this.parts.clock.monotonicMs()
    if (atMs - (this.#overview?.atMs ?? -Infinity) > intervals.dashboardTickMs / 4) {
      this.#overview = undefined
    }
    return (this.#overview ??= { json: JSON.stringify(this.overview()), atMs }).json
  }

  /** Starts the polls that are due, and waits for none. */
  overview (): Overview {
    const { node, parts: { log, recent, limits, readsLag } } = this
    const live = this.update()
    const plain = viewOf(live, this.#statuses.read(live.nodes))
    const view: ClusterView = {
      ...plain,
      nodes: plain.nodes.map(it => ({
        ...it,
        isMemoryPressed: this.#events.isMemoryPressed(it.name)
      })),
      caches: plain.caches.map(cache => this.#withConsumers(cache, live))
    }
    const alerts = alertsOf({
      ...view,
      atMs: live.atMs,
      health: health(node),
      events: log.nodeEvents,
      history: recent.points,
      lossy: this.#losses.update(view.nodes, live.atMs),
      disruptedMs: this.#events.disruptedMs
    })
    const polls = [...view.nodes.map(it => it.status), ...view.caches.map(it => it.consumers)]
    return {
      cluster: node.config.cluster,
      node: node.name,
      version: this.#version,
      atMs: live.atMs,
      readsLag,
      ...view,
      alerts: alerts.slice(0, limits.maxStatusItems),
      operations: this.#operations.list(view),
      isPartial: view.absent.some(({ state }) => state === 'unknown') ||
        polls.some(poll => poll !== undefined && poll.value === undefined)
    }
  }

  #withConsumers (cache: CacheView, { isCutOff }: LiveCluster): CacheView {
    const { clock, limits, readsLag } = this.parts
    const isOutOfReach = isCutOff || cache.unavailable > 0
    if (isOutOfReach) this.#lags.get(cache.name)?.interrupted()
    if (isOutOfReach || !readsLag) return cache
    const lags = this.#lags.get(cache.name) ??
      new GroupLags(this.node.inside.caches.get(cache.name), clock, limits)
    this.#lags.set(cache.name, lags)
    return { ...cache, consumers: lags.read() }
  }

  heatOf (name: string, cache: LiveCache): Promise<HeatMap> {
    const heat = this.#heat.get(name) ??
      new ClusterHeat(readersOf(this.node.inside.caches.get(name)))
    this.#heat.set(name, heat)
    return heat.read(cache)
  }

  lagHistoryOf (cache: string, group: string): readonly LagPoint[] {
    return this.#lags.get(cache)?.historyOf(group) ?? []
  }

  /** An action has changed a consumer group. The next overview shows it. */
  groupChanged (cache: string, group: string, change: Partial<MonitoredGroup>): void {
    this.#lags.get(cache)?.changed(group, change)
    this.#overview = undefined
  }
}

/** By cache, over all nodes. Undefined while this node is cut off. */
export function throughputOf (
  { isCutOff, caches }: LiveCluster
): Map<string, Throughput> | undefined {
  if (isCutOff) return undefined
  return new Map(Array.from(caches, ([name, { nodes }]) => [
    name,
    nodes.values().reduce<Throughput>(
      ([writes, reads], it) => [writes + it.writesPerSecond, reads + it.readsPerSecond],
      [0, 0]
    )
  ]))
}
