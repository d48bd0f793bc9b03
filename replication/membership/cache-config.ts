/**
 * The cache config that all nodes must share. With different `shards`, nodes would put a key into
 * different shards. With different `groups`, they would put a shard into different placement
 * groups. With different `replicas`, they would disagree on the owners of a placement group.
 *
 * `replicas` can change while a cache runs (replication/rebalance/member-watch.ts), so read it at
 * each use.
 */
import { firstShards, isSameTopology, type TopologyShape } from '../../engine/topology/topology.js'

export interface CacheShape extends TopologyShape, ReplicaRevision {}

export interface ReplicaRevision {
  readonly replicas: number
  /** The revision of the last change to `replicas`. Absent while the configured value applies. */
  readonly revision?: number | undefined
}

/**
 * Whether `a` has the newer `replicas`. If the revisions are equal, the higher number of replicas
 * wins.
 */
export function hasNewerReplicas (a: ReplicaRevision, b: ReplicaRevision): boolean {
  if (a.revision === undefined) return false
  return a.revision === b.revision ? a.replicas > b.replicas : a.revision > (b.revision ?? -1)
}

/**
 * Whether two nodes can replicate with each other: they have the same config, or one is about to
 * adopt the other's number of replicas or splits.
 */
export function isCompatibleConfig (a: CacheShape, b: CacheShape): boolean {
  return isSameTopology(a, b) &&
    (a.replicas === b.replicas || (a.revision ?? b.revision) !== undefined)
}

/** Enough placement groups to spread over many nodes, and few enough to keep heartbeats small. */
const DEFAULT_GROUPS = 64

/** The number of placement groups of a cache that does not configure it. */
export function defaultGroups (shards: number): number {
  return Math.min(shards, DEFAULT_GROUPS)
}

/** Describes how the cache config of this node differs from that of another. */
export function conflictBetween (here: CacheShape, there: CacheShape): string {
  const [mine, theirs] = [here, there]
    .map(it => ({ ...it, shards: firstShards(it) })) as [CacheShape, CacheShape]
  const [myHistory = 'none', theirHistory = 'none'] = [here.history, there.history]
  if (
    mine.shards === theirs.shards && mine.groups === theirs.groups && !isSameTopology(here, there)
  ) {
    return `the history of splits (s) and merges (m) is ${myHistory} here and ${theirHistory} ` +
      'there, and neither continues the other'
  }
  const isChanged = (here.history ?? there.history) !== undefined
  const follows = mine.shards !== theirs.shards &&
    [mine, theirs].every(({ shards, groups }) => groups === defaultGroups(shards))
  return (['shards', 'groups', 'replicas'] as const).filter(name => mine[name] !== theirs[name])
    .map(name =>
      `${name} ${mine[name]} here, ${theirs[name]} ` +
      `there${name === 'groups' && follows ? ' (by default, groups is derived from shards)' : ''}${
        name === 'shards' && isChanged
          ? ' (this setting keeps its value from before any split)'
          : ''
      }`
    ).join(', ')
}
