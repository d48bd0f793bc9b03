/**
 * The settings of a cache that all its nodes must share. With different shards, nodes would put a
 * key into different shards; with different placement groups, a shard into different ones; and with
 * different replicas, they would not agree on who holds a placement group. The replicas of a
 * running cache can change (moves/replica-changes.ts): read them at each use.
 */
import { firstShards, isSameTopology, type TopologyShape } from '../../engine/topology/topology.js'
export interface CacheShape extends TopologyShape, ReplicaRevision {}

export interface ReplicaRevision {
  readonly replicas: number
  /** Of the last change of the replicas. Absent while they are those of the settings. */
  readonly revision?: number | undefined
}

/** Of two changes with one revision, that to more replicas counts. */
export function isLaterShape (a: ReplicaRevision, b: ReplicaRevision): boolean {
  if (a.revision === undefined) return false
  return a.revision === b.revision ? a.replicas > b.replicas : a.revision > (b.revision ?? -1)
}

/**
 * Whether two nodes can replicate: they have the same shape, or one of them is about to follow the
 * replicas or the splits of the other.
 */
export function sameShape (a: CacheShape, b: CacheShape): boolean {
  return isSameTopology(a, b) &&
    (a.replicas === b.replicas || (a.revision ?? b.revision) !== undefined)
}

/**
 * Placement groups by default: enough to spread over many nodes, few enough for small heartbeats.
 */
const DEFAULT_GROUPS = 64

/** The placement groups of a cache whose settings name none: they follow from the shards. */
export function defaultGroups (shards: number): number {
  return Math.min(shards, DEFAULT_GROUPS)
}

/** The settings that differ between this node and another, in words. */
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
