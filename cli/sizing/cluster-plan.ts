/**
 * Finds the number of nodes per region: the fewest for which the fullest node stays within
 * USABLE_SHARE of each resource while one node is down. More nodes are not always better, because
 * each receives the heartbeats of all others, so the sizes are tried in order.
 *
 * The share of the fullest node comes from the product's own placement. That depends on the names
 * of the cache and the nodes, so the worst result of a few cache names is used.
 */
import type { Limits } from '../../engine/limits.js'
import { Topology } from '../../engine/topology/topology.js'
import { defaultGroups, type CacheShape } from '../../replication/membership/cache-shape.js'
import { Placement } from '../../replication/membership/placement.js'
import { SIZED_STEP_MS, type CacheDemand, type NodeSituation } from './amounts.js'
import { resourcesOf, INCREMENT_COSTS, type NodeResources } from './unit-costs.js'

export const SIZED_RESOURCES = ['memory', 'processor', 'disk', 'network'] as const
export type SizedResource = typeof SIZED_RESOURCES[number]

export interface SizeRequest extends CacheDemand {
  readonly replicas: number
  /** The increments with an id or a position that all shards remember together. Default: 0. */
  readonly rememberedIncrements?: number
  /** If `shards` or `groups` is left out, the plan suggests a value. */
  readonly shards?: number | undefined
  readonly groups?: number | undefined
  /** Per node. A node is assumed to have one core, because nearly all its work is on one thread. */
  readonly memoryBytes: number
  readonly diskBytes: number
  readonly networkBytesPerSecond: number
}

export interface ClusterPlan extends CacheShape {
  /** False if no cluster is large enough. The plan then describes the closest one. */
  readonly fits: boolean
  /** Per region. */
  readonly nodes: number
  /** The most heavily used resource, or `replicas` if the smallest cluster is enough. */
  readonly decidedBy: SizedResource | 'replicas'
  /** The fullest node while another one is down. */
  readonly fullest: NodeSituation
  /** The needs of the fullest node, including disk space for overwrites. */
  readonly figures: NodeResources
  /** The fraction of each resource that the fullest node uses. */
  readonly used: Readonly<Record<SizedResource, number>>
}

/** The rest is for the error of the model, for repairs and for bursts. */
export const USABLE_SHARE = 0.7
/** A new replica merges a shard without yielding, and a compaction rewrites all of it. */
const RECORDS_PER_SHARD = 10_000
/** Larger records than these count as several. */
const COUNTED_RECORD_BYTES = 1000
/** A shard's deltas are compacted when they outgrow its snapshot. Until then both are on disk. */
const OVERWRITTEN_DISK_FACTOR = 2
/** With fewer placement groups, one more or less is a large part of a node. */
const GROUPS_PER_NODE = 32
const CACHE_NAMES = ['first', 'second', 'third']
/** Clusters of more than 50 nodes are tried in steps of this share. */
const STEP_SHARE = 0.02

const powerOfTwoFrom = (least: number): number => 2 ** Math.max(0, Math.ceil(Math.log2(least)))

function shapeFor (request: SizeRequest, nodes: number, productLimits: Limits): CacheShape {
  const { replicas } = request
  const records = request.records * Math.max(1, request.recordBytes / COUNTED_RECORD_BYTES)
  const { maxGroups, maxShards } = productLimits
  const wanted = Math.max(defaultGroups(maxShards), GROUPS_PER_NODE * nodes / replicas)
  const groups = request.groups ??
    Math.min(powerOfTwoFrom(wanted), maxGroups, request.shards ?? maxGroups)
  // A multiple, so that all placement groups have as many shards.
  const perGroup = powerOfTwoFrom(records / RECORDS_PER_SHARD / groups)
  const shards = request.shards ?? groups * Math.min(perGroup, Math.floor(maxShards / groups))
  return { shards, groups, replicas }
}

/**
 * The most placement groups that any one of `nodes` equal nodes owns. Groups are weighted by their
 * number of shards.
 */
function mostGroupsOf (shape: CacheShape, nodes: number): number {
  const members = Array.from({ length: nodes }, (_, i) => ({ id: `node-${i + 1}` }))
  const topology = new Topology(shape)
  const mostShards = CACHE_NAMES.map(cache => {
    const shards = new Map<string, number>()
    new Placement(cache, shape).among(members).forEach((owners, group) => {
      const { length } = topology.shardsOf(group)
      for (const id of owners) shards.set(id, (shards.get(id) ?? 0) + length)
    })
    return Math.max(...shards.values())
  })
  return Math.max(...mostShards) * shape.groups / shape.shards
}

function planOf (
  request: SizeRequest,
  nodes: number,
  shape: CacheShape,
  heldGroups: number
): ClusterPlan {
  const { memoryBytes, diskBytes, networkBytesPerSecond, rememberedIncrements = 0, ...demand } =
    request
  const fullest = { ...demand, ...shape, nodes: nodes - 1, heldGroups, stepMs: SIZED_STEP_MS }
  const filled = resourcesOf(fullest)
  const diskFactor = demand.writesPerSecond > 0 ? OVERWRITTEN_DISK_FACTOR : 1
  const increments = rememberedIncrements * heldGroups / shape.groups
  const heapOfIncrements = increments * demand.residentShare * INCREMENT_COSTS.heapBytes
  const figures = {
    ...filled,
    heapBytes: filled.heapBytes + heapOfIncrements,
    processBytes: filled.processBytes + heapOfIncrements,
    diskBytes: filled.diskBytes * diskFactor + increments * INCREMENT_COSTS.diskBytes
  }
  const used = {
    memory: figures.processBytes / memoryBytes,
    processor: figures.cpuUs / 1_000_000,
    disk: figures.diskBytes / diskBytes,
    network: figures.networkBytes / networkBytesPerSecond
  }
  const most = SIZED_RESOURCES.reduce((a, b) => used[b] > used[a] ? b : a)
  const fits = used[most] <= USABLE_SHARE
  const decidedBy = fits && nodes === shape.replicas + 1 ? 'replicas' : most
  return { fits, nodes, ...shape, decidedBy, fullest, figures, used }
}

/** From the smallest cluster that can lose a node, to the largest one. */
function sizesToTry (replicas: number, { maxMembers }: Limits): number[] {
  const sizes: number[] = []
  for (let n = replicas + 1; n < maxMembers; n = Math.ceil(n * (1 + STEP_SHARE))) sizes.push(n)
  return [...sizes, maxMembers]
}

const mostUsed = ({ used }: ClusterPlan): number => Math.max(...Object.values(used))

export function planCluster (request: SizeRequest, productLimits: Limits): ClusterPlan {
  // Computing a placement is slow, so first rule out the sizes that fail even with a perfectly even
  // share.
  const estimates = sizesToTry(request.replicas, productLimits).map(nodes => {
    const shape = shapeFor(request, nodes, productLimits)
    const even = Math.max(1, shape.groups * shape.replicas / (nodes - 1))
    return planOf(request, nodes, shape, even)
  })
  const placed = ({ nodes, shards, groups, replicas }: ClusterPlan): ClusterPlan => {
    const shape = { shards, groups, replicas }
    return planOf(request, nodes, shape, mostGroupsOf(shape, nodes - 1))
  }
  const failed: ClusterPlan[] = []
  for (const estimate of estimates.filter(({ fits }) => fits)) {
    const plan = placed(estimate)
    if (plan.fits) return plan
    failed.push(plan)
  }
  const nearest = (plans: ClusterPlan[]): ClusterPlan =>
    plans.reduce((a, b) => mostUsed(b) < mostUsed(a) ? b : a)
  return failed.length > 0 ? nearest(failed) : placed(nearest(estimates))
}
