/**
 * `millpond size`: estimates how many nodes a cache needs, with the model of docs/sizing.md (SPEC
 * I15).
 */
import * as v from '../../engine/checks/schema.js'
import { heapOfStored } from '../../engine/cold/heap-size.js'
import { ConfigError } from '../../engine/errors.js'
import { limits, type Limits } from '../../engine/limits.js'
import { changeSpanMs, intervals, regionHeartbeatMs, TimingConfig,
  timingOf } from '../../engine/timing.js'
import { Topology } from '../../engine/topology/topology.js'
import { defaultGroups, type CacheShape } from '../../replication/membership/cache-config.js'
import { Placement } from '../../replication/membership/placement.js'
import { EXIT } from '../failure.js'
import { table, writeNdjson, writeText } from '../output.js'

/*
 * The first half of the model: how much of each unit one node has to keep or process. Each resource
 * estimate is the sum of these amounts times their unit costs. The benchmark fits the costs to the
 * same amounts, so each formula exists only once.
 *
 * The model assumes that keys are written and read uniformly and independently, and that a write
 * sets all fields of its record. It also assumes that all regions have the same number of nodes and
 * writers, and that each is linked to all others.
 */

/** The data of one cache, and the work on it. */
export interface CacheDemand {
  /** The clusters that share the cache. Each has all records, and applies all writes. */
  readonly regions: number
  readonly records: number
  /** The size of the key and the values, without field names. */
  readonly recordBytes: number
  readonly indexes: number
  /** The share of the shards that are in memory: above 0, and at most 1. */
  readonly residentShare: number
  /** The total over all regions. */
  readonly writesPerSecond: number
  /** In each region. */
  readonly getsPerSecond: number
  /** In each region. Each group receives every write. */
  readonly consumerGroups: number
}

/** One node of a cluster under a demand. */
export interface NodeSituation extends CacheDemand, CacheShape {
  /** The number of nodes in its region. */
  readonly nodes: number
  /** The placement groups of this node. */
  readonly heldGroups: number
  /** Writes within this interval share one flush, and one poll of each consumer group. */
  readonly stepMs: number
}

export type Amounts = ReturnType<typeof amountsOf>
export type CostUnit = keyof Amounts
export type CostsByUnit = { readonly [unit in CostUnit]?: number }

const timing = timingOf(v.parse(TimingConfig, {}))

/**
 * A node with time to spare flushes every 5 ms, and a busy one less often. Nodes are sized for the
 * work that they need: one flush for each commit of the store.
 */
export const SIZED_STEP_MS = timing.storeIntervalMs

/**
 * A shard that is already being fetched from one region is requested from the next in a separate
 * request. The simulation showed up to 1.2 times the requests with three regions, and 1.6 times
 * with four.
 */
const REQUESTS_PER_THIRD_REGION = 0.25

function chanceOfAny (eventsPerSecond: number, withinMs: number): number {
  return -Math.expm1(-eventsPerSecond * withinMs / 1000)
}

/** The number of intervals per second that contain at least one event. */
function busyIntervals (eventsPerSecond: number, intervalMs: number): number {
  return chanceOfAny(eventsPerSecond, intervalMs) * 1000 / intervalMs
}

/**
 * The amounts that other regions add, for a node that applies `writes` and accepts `taken` writes
 * per second. Each node receives every offer of every remote node, so these amounts grow with the
 * number of nodes.
 */
function ofRegions (situation: NodeSituation, writes: number, taken: number) {
  const { regions, nodes, groups, shards, replicas, heldGroups, writesPerSecond } = situation
  const others = regions - 1
  // A long step has one request to each source, and two offers: one for this region's writes, and
  // one for writes that arrived from others.
  const batchMs = Math.max(intervals.regionBatchMs, situation.stepMs)
  const offerMs = Math.max(intervals.regionBatchMs, situation.stepMs / 2)
  // An offer is sent with each heartbeat, and one batch interval after the first change since the
  // last offer.
  const offersOfNode = 1000 / regionHeartbeatMs(timing) + writes / (1 + writes * offerMs / 1000)
  const offers = others * nodes * offersOfNode
  // The nodes of one other region that forward any of the placement groups that this node forwards.
  const sources = nodes * (1 - (1 - 1 / nodes) ** (heldGroups / replicas))
  const askedOfEach = sources * busyIntervals(taken / regions / sources, batchMs)
  const forwardedShards = shards * heldGroups / groups / replicas
  return {
    farNode: others * nodes,
    offer: offers,
    /** A node iterates over its placement groups for each offer that it receives. */
    offerAndGroup: offers * heldGroups,
    /** Offers took longer in the largest simulation, for an unknown reason. */
    offerAndNode: offers * others * nodes,
    /** An offer has a bit for each placement group. */
    offerBit: offers * groups,
    offeredShard: others * shards * busyIntervals(writesPerSecond / shards, batchMs),
    /** Requests between regions. A node answers as many as it sends. */
    question: others * askedOfEach * (1 + (others - 1) * REQUESTS_PER_THIRD_REGION),
    /**
     * Diffs of single shards. A forwarder fetches them from other regions, and those fetch its own.
     */
    crossing: 2 * others * forwardedShards *
      busyIntervals(writesPerSecond / regions / shards, batchMs)
  }
}

/** Amounts of work are per second. */
export function amountsOf (situation: NodeSituation) {
  const { regions, nodes, groups, replicas, heldGroups, stepMs } = situation
  const { recordBytes, indexes, consumerGroups } = situation
  const share = heldGroups / groups
  // A shard that was never written to costs nothing.
  const shards = Math.min(situation.shards, situation.records) * share
  const stored = situation.records * share
  const resident = stored * situation.residentShare
  const writes = situation.writesPerSecond * share
  const flushes = busyIntervals(writes, stepMs)
  const writesPerGroup = situation.writesPerSecond / groups
  // The writes of one flush to one shard are one delta.
  const deltas = shards * busyIntervals(writes / shards || 0, stepMs)
  // One replica takes a write from its client or from another region. One answers a get, and one
  // gives a change to a consumer.
  const taken = writes / replicas
  const gets = situation.getsPerSecond * share / replicas
  const deliveries = taken * consumerGroups
  // That replica publishes the write for the others, and the server also echoes it back.
  const isShared = replicas > 1
  const far = ofRegions(situation, writes, taken)
  // The writes that come from other regions are among `writes` already.
  const givenAway = taken * (regions - 1) / regions
  const carried = writes + (isShared ? 2 * taken : 0) + gets + deliveries + givenAway
  return {
    ...far,
    node: 1,
    peer: nodes - 1,
    /** A node iterates over all its peers for each heartbeat that it receives. */
    peerPair: (nodes - 1) ** 2,
    /** Each node tracks every replica of every placement group, and which ones changed recently. */
    groupCopy: groups * replicas,
    changedCopy: groups * replicas * chanceOfAny(writesPerGroup, changeSpanMs(timing)),
    /** Placement computes a score for each pair of node and placement group. */
    nodeAndGroup: nodes * groups,
    shard: shards * situation.residentShare,
    record: resident,
    recordByte: resident * recordBytes,
    /** Each shard has indexes of its own. */
    shardIndex: shards * situation.residentShare * indexes,
    indexEntry: resident * indexes,
    storedShard: shards,
    storedRecord: stored,
    storedByte: stored * recordBytes,
    /** Each answer of another region is flushed and stored apart from the writes of clients. */
    flush: flushes + busyIntervals(far.question, timing.storeIntervalMs),
    /** A flush that other replicas get and confirm; a batch is its part for one placement group. */
    sharedFlush: isShared ? flushes : 0,
    batch: isShared ? heldGroups * busyIntervals(writesPerGroup, stepMs) : 0,
    delta: deltas,
    sharedDelta: isShared ? deltas : 0,
    write: writes,
    indexWrite: writes * indexes,
    get: gets,
    poll: consumerGroups * busyIntervals(taken, stepMs),
    /** A poll has a cursor for each shard that has changed. */
    polledShard: consumerGroups * deltas / replicas,
    /** Records that enter or leave the node, for whichever reason, and their bytes. */
    carried,
    carriedByte: carried * recordBytes
  }
}

export function costOf (amounts: Amounts, costs: CostsByUnit): number {
  const units = Object.keys(costs) as CostUnit[]
  return units.reduce((sum, unit) => sum + amounts[unit] * (costs[unit] ?? 0), 0)
}

/*
 * The second half of the model: what each unit costs a node. These numbers are defined only here.
 * `npm run bench -- sizing` fits them, and tests check them against its recorded observations and
 * against docs/sizing.md.
 */

export interface UnitCosts {
  /** Live heap and buffers. */
  readonly heapBytes: CostsByUnit
  readonly diskBytes: CostsByUnit
  /** Processor time in each second, of all threads. */
  readonly cpuUs: CostsByUnit
  /** Sent and received in each second. */
  readonly networkBytes: CostsByUnit
  /** The peak memory of the process, as a linear function of its live heap. */
  readonly process: { readonly baseBytes: number, readonly perHeapByte: number }
}

export type NodeResources = Readonly<
  Record<Exclude<keyof UnitCosts, 'process'> | 'processBytes', number>
>

export const UNIT_COSTS: UnitCosts = {
  heapBytes: {
    node: 29_600_000,
    shard: 1730,
    record: 155,
    recordByte: 1.25,
    shardIndex: 830,
    indexEntry: 86.4,
    peer: 0,
    groupCopy: 1010,
    nodeAndGroup: 0,
    farNode: 1200
  },
  diskBytes: {
    node: 0,
    storedShard: 1120,
    storedRecord: 10.1,
    storedByte: 0.928
  },
  cpuUs: {
    node: 43_100,
    flush: 4660,
    sharedFlush: 663,
    batch: 32,
    delta: 45.8,
    write: 4.9,
    indexWrite: 0,
    get: 12.2,
    poll: 877,
    polledShard: 12.6,
    carriedByte: 0.0142,
    question: 0,
    crossing: 47.2,
    peer: 0,
    peerPair: 8.38,
    groupCopy: 2.91,
    changedCopy: 6.18,
    offer: 45.7,
    offerAndGroup: 0.01,
    offerAndNode: 2.98,
    offeredShard: 0
  },
  networkBytes: {
    batch: 171,
    sharedDelta: 82.7,
    get: 226,
    poll: 2450,
    polledShard: 107,
    carried: 10.1,
    carriedByte: 0.982,
    question: 1230,
    crossing: 0,
    peer: 150,
    groupCopy: 5.46,
    changedCopy: 49,
    offer: 70.2,
    offerBit: 0.216,
    offeredShard: 11.3
  },
  process: {
    baseBytes: 104_000_000,
    perHeapByte: 1.5
  }
}

/** The largest values that any node had in those observations. */
export const MEASURED_UP_TO = {
  regions: 3,
  'nodes in a region': 67,
  replicas: 3,
  'bytes in a record': 1000,
  indexes: 2,
  'consumer groups': 2,
  'records on a node': 1_000_000,
  'shards on a node': 8192,
  'writes a second on a node': 26_500,
  'writes a second in linked regions': 5589,
  'gets a second on a node': 5344
}

export function resourcesOf (situation: NodeSituation): NodeResources {
  const amounts = amountsOf(situation)
  const heapBytes = costOf(amounts, UNIT_COSTS.heapBytes)
  return {
    heapBytes,
    processBytes: UNIT_COSTS.process.baseBytes + heapBytes * UNIT_COSTS.process.perHeapByte,
    diskBytes: costOf(amounts, UNIT_COSTS.diskBytes),
    cpuUs: costOf(amounts, UNIT_COSTS.cpuUs),
    networkBytes: costOf(amounts, UNIT_COSTS.networkBytes)
  }
}

/**
 * The bytes that each replica keeps for an increment with an id and an event time.
 * `npm run bench -- storage --only increments` checks that they are no higher.
 */
export const INCREMENT_COSTS = { heapBytes: 16, diskBytes: 64 } as const

/*
 * Finds the number of nodes per region: the fewest for which the fullest node stays within
 * USABLE_SHARE of each resource while one node is down. More nodes are not always better, because
 * each receives the heartbeats of all others, so the sizes are tried in order.
 *
 * The share of the fullest node comes from the product's own placement. Below its cap, that depends
 * on the names of the cache and the nodes, so the worst result of a few cache names is used.
 */

const SIZED_RESOURCES = ['memory', 'processor', 'disk', 'network'] as const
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

interface ClusterPlan extends CacheShape {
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

/* Warnings for a plan that exceeds a limit of the product, or the measured range. */

/** The storm has failed with this many shards (docs/failures.md). */
const FAILED_SHARDS = 30_000

/** A node looks up one or two thousand cold keys a second (docs/operations.md). */
const COLD_GETS_PER_SECOND = 1000

const formatNumber = (value: number): string => Math.round(value).toLocaleString('en-US')

/** A node's size in each dimension in which the model could stop being valid. */
export function extentOf (node: NodeSituation) {
  const share = node.heldGroups / node.groups
  return {
    regions: node.regions,
    'nodes in a region': node.nodes,
    replicas: node.replicas,
    'bytes in a record': node.recordBytes,
    indexes: node.indexes,
    'consumer groups': node.consumerGroups,
    'records on a node': node.records * share,
    'shards on a node': node.shards * share,
    'writes a second on a node': node.writesPerSecond * share,
    'writes a second in linked regions': node.regions > 1 ? node.writesPerSecond : 0,
    'gets a second on a node': node.getsPerSecond * share / node.replicas
  }
}
export type NodeExtent = ReturnType<typeof extentOf>

export function beyondMeasured ({ fullest, nodes }: ClusterPlan): string[] {
  const extent = extentOf({ ...fullest, nodes })
  const beyond = (Object.keys(extent) as Array<keyof NodeExtent>)
    .filter(name => extent[name] > MEASURED_UP_TO[name])
    .map(name =>
      `${formatNumber(extent[name])} ${name}; measured up to ${formatNumber(MEASURED_UP_TO[name])}`
    )
  if (fullest.residentShare < 1) {
    beyond.push('some shards are only on disk, which makes their reads and writes cost more')
  }
  if (fullest.regions > 1) beyond.push('regions were measured with at most 2 real nodes each')
  return beyond
}

export function beyondLimits (plan: ClusterPlan, productLimits: Limits): string[] {
  const { fits, shards, fullest } = plan
  const perShard = fullest.records / shards
  const coldGets = extentOf(fullest)['gets a second on a node'] * (1 - fullest.residentShare)
  return [
    !fits && `even with ${productLimits.maxMembers} nodes, the fullest one uses more than ` +
      `${USABLE_SHARE * 100} % of a resource`,
    fullest.replicas === 1 &&
    'with one replica, the records of a node are unavailable while it is down',
    coldGets > COLD_GETS_PER_SECOND &&
    `${formatNumber(coldGets)} gets a second from the disk of a node, if all keys are read ` +
      `equally often; a node manages about ${formatNumber(COLD_GETS_PER_SECOND)}`,
    perShard > productLimits.warnRecordsPerShard &&
    `${formatNumber(perShard)} records in a shard; above ` +
      `${formatNumber(productLimits.warnRecordsPerShard)} a node warns that the shard is too large`,
    shards >= FAILED_SHARDS &&
    `${formatNumber(shards)} shards; a small cluster with ${formatNumber(FAILED_SHARDS)} failed ` +
      'the fault test'
  ].filter(caveat => caveat !== false)
}

export interface SizeFlags {
  readonly records: number
  readonly recordBytes: number
  readonly indexes: number
  readonly replicas: number
  readonly regions: number
  readonly writes: number
  readonly increments: number
  readonly replayWindowDays: number
  readonly gets: number
  readonly consumerGroups: number
  readonly residentPercent: number
  readonly ramGib: number
  readonly diskGib: number
  readonly networkMbit: number
  readonly shards?: number
  readonly groups?: number
  readonly json?: boolean
}

export type SizeAnswer = ReturnType<typeof sizeAnswer>

const MIB = 2 ** 20
const GIB = 2 ** 30
const SECONDS_PER_DAY = 86_400
const BYTES_PER_MBIT = 1_000_000 / 8

/** A node starts to spill at nine tenths of its budget, and it counts each key a second time. */
const BUDGET_HEADROOM = 1.25

/**
 * A node spills according to its own estimate of its records, which for small records exceeds their
 * real heap use.
 * @returns the budget with which the fullest node keeps all its records in memory
 */
function budgetForAll ({ fullest, figures }: ClusterPlan): number {
  const { record, recordByte, shardIndex, indexEntry } = amountsOf(fullest)
  const costs = UNIT_COSTS.heapBytes
  const ofIndexes = shardIndex * (costs.shardIndex ?? 0) + indexEntry * (costs.indexEntry ?? 0)
  return Math.max(
    figures.heapBytes,
    (heapOfStored(record, recordByte) + ofIndexes) * BUDGET_HEADROOM
  )
}

/** @throws ConfigError if there are more placement groups than shards */
export function sizeAnswer (flags: SizeFlags) {
  const { records, recordBytes, indexes, replicas, regions, consumerGroups, shards, groups } = flags
  if (groups !== undefined && shards !== undefined && groups > shards) {
    throw new ConfigError(`--groups ${groups}: give at least as many --shards, or fewer groups`)
  }
  const plan = planCluster({
    ...{ records, recordBytes, indexes, replicas, regions, consumerGroups, shards, groups },
    writesPerSecond: flags.writes + flags.increments,
    rememberedIncrements: flags.increments * flags.replayWindowDays * SECONDS_PER_DAY,
    getsPerSecond: flags.gets,
    residentShare: flags.residentPercent / 100,
    memoryBytes: flags.ramGib * GIB,
    diskBytes: flags.diskGib * GIB,
    networkBytesPerSecond: flags.networkMbit * BYTES_PER_MBIT
  }, limits)
  const { fits, nodes, decidedBy, figures, used, fullest: { heldGroups } } = plan
  // A node's default budget is half of the memory. If shards are meant to stay on disk, they would
  // fill that budget instead.
  const budgetBytes = flags.residentPercent < 100
    ? figures.heapBytes
    : Math.max(flags.ramGib * GIB / 2, budgetForAll(plan))
  const memoryMib = Math.ceil(budgetBytes / MIB)
  return {
    fits,
    regions,
    /** Per region. */
    nodes,
    decidedBy,
    settings: { shards: plan.shards, groups: plan.groups, replicas, memoryMib },
    /** For an existing cache, the setting `shards` must keep its value from before any split. */
    isNew: shards === undefined,
    maxOldSpaceMib: Math.ceil(flags.ramGib * GIB / MIB),
    fullest: {
      groups: heldGroups,
      evenGroups: plan.groups * replicas / (nodes - 1),
      ...figures,
      used
    },
    beyondLimits: beyondLimits(plan, limits),
    beyondMeasured: beyondMeasured(plan)
  }
}

export function sizeText (answer: SizeAnswer): string {
  const { fits, regions, nodes, decidedBy, fullest } = answer
  const { shards, groups, replicas, memoryMib } = answer.settings
  const needs = {
    memory: `${(fullest.processBytes / GIB).toFixed(1)} GiB`,
    processor: `${(fullest.cpuUs / 1_000_000).toFixed(2)} cores`,
    disk: `${(fullest.diskBytes / GIB).toFixed(1)} GiB`,
    network: `${(fullest.networkBytes / BYTES_PER_MBIT).toFixed(1)} Mbit/s`
  }
  const reason = decidedBy === 'replicas'
    ? 'one for each replica, and one spare'
    : `${decidedBy} is the limiting resource`
  const shape = answer.isNew ? `--shards ${shards} --groups ${groups} --replicas ${replicas} ` : ''
  const ofRecords = (held: number): string => `${(held / groups * 100).toFixed(1)} %`
  const size = regions === 1
    ? `${nodes} nodes`
    : `${nodes} nodes in each of ${regions} regions, ${formatNumber(nodes * regions)} in all`
  const list = (title: string, lines: readonly string[]): string[] =>
    lines.length === 0 ? [] : ['', title, ...lines.map(line => `  ${line}`)]
  return [
    fits ? `${size}: ${reason}.` : `No number of nodes is enough. With ${size}, ${reason}.`,
    ...list(
      'Start each node with:',
      !fits ? [] : [
        `${shape}--memory-mib ${memoryMib}`,
        `NODE_OPTIONS=--max-old-space-size=${answer.maxOldSpaceMib}`
      ]
    ),
    '',
    `With one of ${nodes} nodes down, the fullest node has ${ofRecords(fullest.groups)} of ` +
    `the records; an even share would be ${ofRecords(fullest.evenGroups)}.`,
    table(
      ['resource', 'needs', '% used'],
      SIZED_RESOURCES.map(name => [name, needs[name], formatNumber(fullest.used[name] * 100)])
    ).trimEnd(),
    ...list('Exceeds a limit of Millpond:', answer.beyondLimits),
    ...list('Outside the measured range, so less certain:', answer.beyondMeasured),
    ''
  ].join('\n')
}

export async function runSize (flags: SizeFlags): Promise<number> {
  const answer = sizeAnswer(flags)
  await (flags.json === true ? writeNdjson([answer]) : writeText(sizeText(answer)))
  return answer.fits ? EXIT.ok : EXIT.no
}
