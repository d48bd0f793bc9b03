/** One node that has opened, with the figures of it that all viewers share (SPEC W4). */
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import { consumerPartsOf, type ConsumerParts } from '../../node/cache/reading/consumer-parts.js'
import type { LocalNode } from '../../node/life/local-node.js'
import type { ProcessMetrics } from '../../node/observe/process-metrics.js'
import { readVersion } from '../../node/observe/version.js'
import type { ReadContext } from '../../pubsub/context.js'
import type { CacheShape } from '../../replication/membership/cache-shape.js'
import { cachesRunBy } from '../../replication/membership/heartbeat.js'
import { isProven } from '../../replication/membership/phase-names.js'
import { ClusterView, type ViewedNode } from './cluster-view.js'
import { GroupLooks } from './group-looks.js'
import type { Journal, JournalRow } from './journal.js'
import type { CacheCopies, ClusterFigures, Overview, ViewedCache } from './overview.js'
import type { RateHistory } from './rate-history.js'
import { ShardHeat } from './shard-heat.js'
import { troublesOf } from './troubles.js'

export interface ObservedParts {
  readonly clock: Clock
  readonly limits: Limits
  readonly metrics: ProcessMetrics
  readonly journal: Journal
  readonly recent: RateHistory
}

export const readersOf = (cache: Cache): ReadContext =>
  (consumerPartsOf.get(cache) as ConsumerParts).readers

/** By cache. */
type SeenLosses = Map<string, { readonly lostGroups: number, readonly sinceMs: number }>

export class Observed {
  readonly cluster: ClusterView
  /** Both by the caches that the node runs. */
  readonly heat = new Map<string, ShardHeat>()
  readonly groups = new Map<string, GroupLooks>()
  readonly #version = readVersion()
  /** By node, for as long as one that fell silent is shown. */
  readonly #lastHeard = new Map<string, { caches: Record<string, CacheShape>, atMs: number }>()
  #lossesByNode = new Map<string, SeenLosses>()
  #overview: { readonly text: string, readonly atMs: number } | undefined

  constructor (readonly node: LocalNode, private readonly parts: ObservedParts) {
    const { clock, limits } = parts
    this.cluster = new ClusterView(node, clock, limits)
    for (const [name, replica] of node.inside.replicas) {
      const cache = node.cache(name)
      this.heat.set(name, new ShardHeat(replica, clock, readersOf(cache)))
      this.groups.set(name, new GroupLooks(cache, clock, limits))
    }
  }

  /** How many the node has taken. */
  get writes (): number {
    return [...this.node.inside.replicas.values()]
      .reduce((sum, { replicator }) => sum + replicator.writes.taken, 0)
  }

  get cacheNames (): string[] {
    const { config, inside: { membership } } = this.node
    return cachesRunBy([config, ...membership.members.values()])
  }

  /** An Overview as JSON. Viewers share it for a quarter of a second. */
  get overviewText (): string {
    const atMs = this.parts.clock.monotonicMs()
    if (
      this.#overview === undefined || atMs - this.#overview.atMs > intervals.dashboardTickMs / 4
    ) {
      this.#overview = { text: JSON.stringify(this.#judged()), atMs }
    }
    return this.#overview.text
  }

  #judged (): Overview {
    const { node, parts: { clock, metrics, journal, recent, limits } } = this
    const [nodes, events] = [this.cluster.nodes(), journal.rows]
    const gone = goneFrom(nodes, events, intervals.dashboardLastingMs)
    const figures: ClusterFigures = {
      cluster: node.config.cluster,
      node: node.name,
      version: this.#version,
      atMs: Math.round(clock.wallMs()),
      health: metrics.health(),
      nodes,
      gone,
      missed: goneFrom(nodes, events, intervals.dashboardRecentMs),
      losses: this.#losses(nodes),
      caches: this.#caches(),
      otherCaches: [
        ...this.cacheNames.filter(name => !this.heat.has(name)).map(it => this.#copies(it)),
        ...this.#cachesOf(gone)
      ],
      cacheNames: this.cacheNames,
      events
    }
    const looks = [...nodes.map(it => it.status), ...figures.caches.map(it => it.consumers)]
    return {
      ...figures,
      troubles: troublesOf(figures, recent.points).slice(0, limits.maxStatusItems),
      isPartial: looks.some(look => look !== undefined && look.ageMs === undefined)
    }
  }

  #caches (): ViewedCache[] {
    const { config, inside: { replicas } } = this.node
    return [...replicas.keys()].map(name => {
      const looks = this.parts.metrics.lagEveryMs === 0 ? undefined : this.groups.get(name)
      const spread = this.cluster.spread(name)
      return {
        ...this.#copies(name),
        ...spread && { spread },
        indexes: config.caches[name]?.indexes ?? {},
        ...looks && { consumers: looks.look.peek() }
      }
    })
  }

  #copies (name: string): CacheCopies {
    const { shards, groups, replicas } = this.cluster.shapeOf(name) as CacheShape
    const copies = this.cluster.holders(name)
      .map(holders => holders.filter(([, phase]) => isProven(phase)).length)
    const unheld = copies.filter(count => count === 0).length
    const short = copies.filter(count => count > 0 && count < replicas).length
    return { name, shards, groups, replicas, unheld, short }
  }

  /** Those that only these nodes ran. No heartbeat names them any more. */
  #cachesOf (gone: readonly string[]): CacheCopies[] {
    const all = new Map(
      gone.flatMap(node => Object.entries(this.#lastHeard.get(node)?.caches ?? {}))
    )
    for (const name of this.cacheNames) all.delete(name)
    return [...all].map(([name, { shards, groups, replicas }]) => (
      { name, shards, groups, replicas, unheld: groups, short: 0 }
    ))
  }

  /** A status tells of a loss for the rest of its node's life, and does not date it. */
  #losses ([, ...others]: readonly ViewedNode[]): ClusterFigures['losses'] {
    const [nowMs, losses] = [this.parts.clock.monotonicMs(),
      [] as Array<ClusterFigures['losses'][0]>]
    const before = this.#lossesByNode
    this.#lossesByNode = new Map(others.map(({ name }) => [name, before.get(name) ?? new Map()]))
    for (const { name: node, status } of others) {
      const known = this.#lossesByNode.get(node) as SeenLosses
      for (const [cache, { lostGroups }] of Object.entries(status?.value ?? {})) {
        const last = known.get(cache)
        const sinceMs = last?.lostGroups === lostGroups ? last.sinceMs : nowMs
        known.set(cache, { lostGroups, sinceMs })
        if (lostGroups > 0 && nowMs - sinceMs < intervals.dashboardLastingMs) {
          losses.push({ node, cache })
        }
      }
    }
    return losses
  }

  /** Is called each second: it ends the counting that no viewer needs, and notes who runs what. */
  rest (): void {
    for (const heat of this.heat.values()) heat.rest()
    const atMs = this.parts.clock.monotonicMs()
    for (const { id, caches } of this.node.inside.membership.members.values()) {
      this.#lastHeard.set(id, { caches, atMs })
    }
    for (const [id, heard] of this.#lastHeard) {
      if (atMs - heard.atMs > intervals.dashboardLastingMs) this.#lastHeard.delete(id)
    }
  }

  close (): void {
    for (const heat of this.heat.values()) heat.close()
  }
}

function goneFrom (
  nodes: readonly ViewedNode[],
  events: readonly JournalRow[],
  withinMs: number
): string[] {
  const departures = events.filter(({ type, ageMs }) => type === 'member-left' && ageMs < withinMs)
  // The latest departure of a node counts: it may have come back, and have said goodbye since.
  const whys = new Map(
    departures.reverse().map(({ facts }) => [String(facts['node']), facts['why']])
  )
  const silent = [...whys].filter(([, why]) => why === 'silent').map(([name]) => name)
  const awaited = nodes.flatMap(({ status }) => Object.values(status?.value ?? {}))
    .flatMap(({ away = [] }) => away)
  return [...new Set([...silent, ...awaited])].filter(name => !nodes.some(it => it.name === name))
}
