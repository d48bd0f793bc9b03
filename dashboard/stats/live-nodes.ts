/** The nodes that are up, as their heartbeats describe them. Reading this sends no message. */
import type { Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import { isSameTopology } from '../../engine/topology/topology.js'
import type { LocalNode } from '../../node/life/local-node.js'
import { hasNewerReplicas, type CacheShape } from '../../replication/membership/cache-shape.js'
import type { CacheStats, Member } from '../../replication/membership/heartbeat.js'
import type { Phase } from '../../replication/membership/phase-names.js'

export interface LiveReplica {
  readonly shape: CacheShape
  /** By placement group. */
  readonly phases: ReadonlyMap<number, Phase>
  readonly writesPerSecond: number
  readonly readsPerSecond: number
  /** Shards that it has yet to split or merge. */
  readonly parentsLeft: number
  readonly isStoreFailing: boolean
  readonly isMemoryPressed: boolean
}

export interface LiveNode {
  readonly name: string
  readonly incarnation: number
  readonly zone: string | undefined
  readonly host: string | undefined
  readonly weight: number
  readonly caches: ReadonlyMap<string, LiveReplica>
}

/** A node that has a placement group, and its phase there. */
export type GroupReplica = readonly [node: string, phase: Phase]

/** This node first, then by name. A node that is cut off from NATS knows only itself. */
export function liveNodesOf ({ name, inside }: LocalNode): LiveNode[] {
  const { self, membership, replicas } = inside
  const own = Array.from(replicas, ([cache, { replicator: { shape, held }, stats }]) => {
    const phases = held.all.map(group => [group, held.phase(group) ?? 'syncing'] as const)
    return [cache, replicaOf(shape, phases, stats)] as const
  })
  const peers = membership.isCutOff ? [] : [...membership.members.values()]
  return [
    {
      name,
      incarnation: 0, // it never changes for this dashboard
      zone: self?.zone,
      host: self?.host,
      weight: self?.weight ?? 1,
      caches: new Map(own)
    },
    ...peers.sort((a, b) => a.id < b.id ? -1 : 1).map(peerOf)
  ]
}

function peerOf ({ id, incarnation, zone, host, weight, caches }: Member): LiveNode {
  const replicas = Object.entries(caches).map(([cache, state]) => {
    const phases = Array.from(state.held, ([group, { phase }]) => [group, phase] as const)
    return [cache, replicaOf(state, phases, state.stats)] as const
  })
  return { name: id, incarnation, zone, host, weight, caches: new Map(replicas) }
}

function replicaOf (
  shape: CacheShape,
  phases: Iterable<readonly [number, Phase]>,
  stats: CacheStats = [0, 0, 0, false, false]
): LiveReplica {
  const [writesPerSecond, readsPerSecond, parentsLeft, isStoreFailing, isMemoryPressed] = stats
  return {
    shape,
    phases: new Map(phases),
    writesPerSecond,
    readsPerSecond,
    parentsLeft,
    isStoreFailing,
    isMemoryPressed
  }
}

export interface LiveCache {
  /** After the latest split, merge or change of replicas that any node has made. */
  readonly shape: CacheShape
  readonly nodes: ReadonlyMap<string, LiveReplica>
  /** By placement group. */
  readonly placement: ReadonlyArray<readonly GroupReplica[]>
}

/** The caches that these nodes run, sorted by name. */
export function liveCachesOf (nodes: readonly LiveNode[]): Map<string, LiveCache> {
  const names = [...new Set(nodes.flatMap(({ caches }) => [...caches.keys()]))].sort()
  return new Map(names.map(cache => [cache, liveCacheOf(nodes, cache)]))
}

function liveCacheOf (all: readonly LiveNode[], cache: string): LiveCache {
  const nodes = new Map<string, LiveReplica>()
  let [byHistory, byReplicas] = [] as Array<CacheShape | undefined>
  for (const { name, caches } of all) {
    const replica = caches.get(cache)
    // A node with other settings has other placement groups under the same numbers.
    if (replica === undefined || !isSameTopology(replica.shape, byHistory ?? replica.shape)) {
      continue
    }
    const { shape } = replica
    nodes.set(name, replica)
    if (byHistory === undefined || (shape.history ?? '') > (byHistory.history ?? '')) {
      byHistory = shape
    }
    if (byReplicas === undefined || hasNewerReplicas(shape, byReplicas)) byReplicas = shape
  }
  const [{ shards, groups, history }, { replicas }] = [byHistory, byReplicas] as [
    CacheShape,
    CacheShape
  ]
  const placement = Array.from({ length: groups }, (): GroupReplica[] => [])
  for (const [name, { phases }] of nodes) {
    for (const [group, phase] of phases) placement[group]?.push([name, phase])
  }
  return { shape: { shards, groups, replicas, ...history && { history } }, nodes, placement }
}

/** The pause between two requests to each node. It grows with the cluster, to bound their rate. */
export function pollPauseMs (nodes: number, { maxDashboardNodes }: Limits): number {
  return intervals.dashboardPollMs * Math.ceil(nodes / maxDashboardNodes)
}
