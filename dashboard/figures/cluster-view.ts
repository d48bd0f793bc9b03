/**
 * The nodes of the cluster as this one sees them: who is there and holds what from heartbeats, and
 * figures from the status of each. A node without an answer has no figures, and never zeros.
 */
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { isSameTopology } from '../../engine/topology/topology.js'
import type { LocalNode } from '../../node/life/local-node.js'
import type { CacheStatus, NodeStatus } from '../../pubsub/requests/status-protocol.js'
import type { CacheShape } from '../../replication/membership/cache-shape.js'
import { isProven, type Phase } from '../../replication/membership/phase-names.js'
import { spreadOf, type Spread } from '../../replication/places/spread.js'
import { SharedLook, type Looked } from './shared-look.js'

/** Without the lists that grow with the cache, and without the keys of `unreadable`. */
export type CacheFigures =
  & Pick<CacheStatus, 'records' | 'lag' | 'shardsToFetch' | 'fetchedBytes' | 'transfers' | 'repair'>
  & Pick<CacheStatus, 'unstoredBytes' | 'residency' | 'waitsFor' | 'away' | 'isStoreFailing'>
  & { readonly lostGroups: number, readonly unreadableShards: number }
  & Pick<CacheStatus, 'scrub'>
  & { readonly differingShards: number }

export interface ViewedNode {
  readonly name: string
  readonly zone: string | undefined
  readonly host: string | undefined
  /** 0 while it hands over. */
  readonly weight: number
  /** By cache, its placement groups in each phase. */
  readonly phases: Readonly<Record<string, Partial<Record<Phase, number>>>>
  /** By cache. Absent where the node is not asked. */
  readonly status?: Looked<Readonly<Record<string, CacheFigures>>>
}

export type GroupHolders = Array<[node: string, phase: Phase]>

export class ClusterView {
  readonly #statuses = new Map<string, SharedLook<Record<string, CacheFigures>>>()

  constructor (
    private readonly node: LocalNode,
    private readonly clock: Clock,
    private readonly limits: Limits
  ) {}

  /** This node first, then by name. Begins the looks that are due. */
  nodes (): ViewedNode[] {
    const { node, node: { inside: { self: place, membership, replicas } } } = this
    const others = [...membership.members.values()].sort((a, b) => a.id < b.id ? -1 : 1)
    const asked = [node.name, ...others.map(({ id }) => id)].slice(0, this.limits.maxDashboardNodes)
    for (const name of this.#statuses.keys()) if (!asked.includes(name)) this.#statuses.delete(name)
    const own = [...replicas].map(([cache, { replicator: { held } }]) =>
      [cache, counted(held.all.map(group => held.phase(group) ?? 'syncing'))] as const
    )
    const self = {
      name: node.name,
      zone: place?.zone,
      host: place?.host,
      weight: place?.weight ?? 1
    }
    return [
      { ...self, phases: Object.fromEntries(own) },
      ...others.map(({ id, zone, host, weight, caches }) => ({
        name: id,
        zone,
        host,
        weight,
        phases: Object.fromEntries(
          Object.entries(caches).map((
            [cache, { held }]
          ) => [cache, counted([...held.values()].map(({ phase }) => phase))])
        )
      }))
    ].map(it => asked.includes(it.name) ? { ...it, status: this.#lookOf(it.name).peek() } : it)
  }

  /** That of this node, or of the first one in view that runs the cache. */
  shapeOf (cache: string): CacheShape | undefined {
    const { membership, replicas } = this.node.inside
    return replicas.get(cache)?.replicator.shape ??
      [...membership.members.values()].map(({ caches }) => caches[cache]).find(Boolean)
  }

  /** By placement group. */
  holders (cache: string): GroupHolders[] {
    const { name, inside: { membership, replicas } } = this.node
    const [shape, held] = [this.shapeOf(cache), replicas.get(cache)?.replicator.held]
    if (shape === undefined) return []
    const all = Array.from(
      { length: shape.groups },
      (_, group): GroupHolders =>
        held?.has(group) === true ? [[name, held.phase(group) ?? 'syncing']] : []
    )
    for (const { id, caches: { [cache]: theirs } } of membership.members.values()) {
      // A node with other settings has other placement groups under these numbers.
      if (theirs === undefined || !isSameTopology(theirs, shape)) continue
      for (const [group, { phase }] of theirs.held) all[group]?.push([id, phase])
    }
    return all
  }

  /** @param cache one that this node runs */
  spread (cache: string): Spread | undefined {
    const { name, config: { zone, host }, inside: { membership } } = this.node
    const others = [...membership.members.values()].filter(({ caches }) => cache in caches)
    const copies = this.holders(cache).map(all =>
      all.filter(([, phase]) => isProven(phase)).map(([node]) => node)
    )
    const { replicas } = this.shapeOf(cache) as CacheShape
    return spreadOf([{ id: name, zone, host }, ...others], copies, replicas)
  }

  #lookOf (name: string): SharedLook<Record<string, CacheFigures>> {
    const options = { maxCountAgeMs: intervals.dashboardCountAgeMs }
    const look = this.#statuses.get(name) ??
      new SharedLook(this.clock, async () => figuresOf(await this.node.statusOf(name, options)))
    this.#statuses.set(name, look)
    return look
  }
}

function counted (phases: readonly Phase[]): Partial<Record<Phase, number>> {
  const counts: Partial<Record<Phase, number>> = {}
  for (const phase of phases) counts[phase] = (counts[phase] ?? 0) + 1
  return counts
}

function figuresOf ({ caches }: NodeStatus): Record<string, CacheFigures> {
  return Object.fromEntries(
    Object.entries(caches).map(([cache, status]): [string, CacheFigures] => {
      const { records, lag, shardsToFetch, fetchedBytes, transfers, unstoredBytes } = status
      const { residency, waitsFor, away, isStoreFailing } = status
      return [cache, {
        records,
        lag,
        shardsToFetch,
        fetchedBytes,
        transfers,
        repair: status.repair,
        scrub: status.scrub,
        unstoredBytes,
        residency,
        waitsFor,
        away,
        isStoreFailing,
        lostGroups: status.lostGroups.length,
        differingShards: status.scrub.differingShards,
        unreadableShards: status.unreadable.length + status.unlistedUnreadable
      }]
    })
  )
}
