/**
 * The first half of the model: how much of each unit one node has to keep or process. Each resource
 * estimate is the sum of these amounts times their unit costs. The benchmark fits the costs to the
 * same amounts, so each formula exists only once.
 *
 * The model assumes that keys are written and read uniformly and independently, and that a write
 * sets all fields of its record. It also assumes that all regions have the same number of nodes and
 * writers, and that each is linked to all others.
 */
import * as v from '../../engine/checks/schema.js'
import { changeSpanMs, intervals, regionHeartbeatMs, timingOf,
  TimingConfig } from '../../engine/timing.js'
import type { CacheShape } from '../../replication/membership/cache-shape.js'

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
