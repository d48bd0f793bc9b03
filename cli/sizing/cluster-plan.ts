/**
 * How many nodes a demand takes (SPEC I15): the fewest of which the fullest one stays within
 * USABLE_SHARE of each resource of its machine, while one node is down. Each region has so many.
 *
 * More nodes are not always better: each hears all the others. So every size is tried in turn.
 *
 * The share of the fullest node is asked of the product's own placement. It depends on the names
 * of the cache and of the nodes, so the worst of a few names counts.
 */
import type { Limits } from '../../engine/limits.js'
import { Topology } from '../../engine/topology/topology.js'
import { defaultGroups, type CacheShape } from '../../replication/membership/cache-shape.js'
import { Placement } from '../../replication/membership/placement.js'
import { SIZED_STEP_MS, type CacheDemand, type NodeSituation } from './amounts.js'
import { figuresOf, INCREMENT_COSTS, type NodeFigures } from './unit-costs.js'

export const SIZED_RESOURCES = ['memory', 'processor', 'disk', 'network'] as const
export type SizedResource = typeof SIZED_RESOURCES[number]

export interface SizeQuestion extends CacheDemand {
  readonly replicas: number
  /** The increments with an id or a position that all shards remember together. Default: 0. */
  readonly rememberedIncrements?: number
  /** Default for both: they are suggested. */
  readonly shards?: number | undefined
  readonly groups?: number | undefined
  /** Of each node. Its processor is one core: nearly all its work is on one thread. */
  readonly memoryBytes: number
  readonly diskBytes: number
  readonly networkBytesPerSecond: number
}

export interface ClusterPlan extends CacheShape {
  /** False where no cluster does: the plan is then that of one which comes near. */
  readonly fits: boolean
  /** Of each region. */
  readonly nodes: number
  /** The resource that is used most; `replicas` where the smallest cluster does. */
  readonly decidedBy: SizedResource | 'replicas'
  /** The fullest node while another one is down. */
  readonly fullest: NodeSituation
  /** Its disk has room for overwrites. */
  readonly figures: NodeFigures
  /** Its share of each resource of the machine. */
  readonly used: Readonly<Record<SizedResource, number>>
}

/** The rest is for the error of the model, for repairs and for bursts. */
export const USABLE_SHARE = 0.7
/** A new replica merges a shard in one turn, and a fold writes all of it. */
const RECORDS_PER_SHARD = 10_000
/** Larger records than these count as several. */
const COUNTED_RECORD_BYTES = 1000
/** The deltas of a shard are folded when they outgrow its snapshot. Until then it has both. */
const OVERWRITTEN_DISK_FACTOR = 2
/** With fewer placement groups, one more or less is a large part of a node. */
const GROUPS_PER_NODE = 32
const CACHE_NAMES = ['first', 'second', 'third']
/** Clusters of more than 50 nodes are tried in steps of this share. */
const STEP_SHARE = 0.02

const powerOfTwoFrom = (least: number): number => 2 ** Math.max(0, Math.ceil(Math.log2(least)))

function shapeFor (question: SizeQuestion, nodes: number, limits: Limits): CacheShape {
  const { replicas } = question
  const records = question.records * Math.max(1, question.recordBytes / COUNTED_RECORD_BYTES)
  const { maxGroups, maxShards } = limits
  const wanted = Math.max(defaultGroups(maxShards), GROUPS_PER_NODE * nodes / replicas)
  const groups = question.groups ??
    Math.min(powerOfTwoFrom(wanted), maxGroups, question.shards ?? maxGroups)
  // A multiple, so that all placement groups have as many shards.
  const perGroup = powerOfTwoFrom(records / RECORDS_PER_SHARD / groups)
  const shards = question.shards ?? groups * Math.min(perGroup, Math.floor(maxShards / groups))
  return { shards, groups, replicas }
}

/**
 * The most placement groups that one of so many equal nodes owns. Where they have different numbers
 * of shards, each counts by its share of these.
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
  question: SizeQuestion,
  nodes: number,
  shape: CacheShape,
  heldGroups: number
): ClusterPlan {
  const { memoryBytes, diskBytes, networkBytesPerSecond, rememberedIncrements = 0, ...demand } =
    question
  const fullest = { ...demand, ...shape, nodes: nodes - 1, heldGroups, stepMs: SIZED_STEP_MS }
  const filled = figuresOf(fullest)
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

export function planCluster (question: SizeQuestion, limits: Limits): ClusterPlan {
  // Placement takes time, and no fullest node has less than an even share.
  const hopes = sizesToTry(question.replicas, limits).map(nodes => {
    const shape = shapeFor(question, nodes, limits)
    const even = Math.max(1, shape.groups * shape.replicas / (nodes - 1))
    return planOf(question, nodes, shape, even)
  })
  const placed = ({ nodes, shards, groups, replicas }: ClusterPlan): ClusterPlan => {
    const shape = { shards, groups, replicas }
    return planOf(question, nodes, shape, mostGroupsOf(shape, nodes - 1))
  }
  const failed: ClusterPlan[] = []
  for (const hope of hopes.filter(({ fits }) => fits)) {
    const plan = placed(hope)
    if (plan.fits) return plan
    failed.push(plan)
  }
  const nearest = (plans: ClusterPlan[]): ClusterPlan =>
    plans.reduce((a, b) => mostUsed(b) < mostUsed(a) ? b : a)
  return failed.length > 0 ? nearest(failed) : placed(nearest(hopes))
}
