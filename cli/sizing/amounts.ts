/**
 * The model of sizing (SPEC I15), first half: how much of each unit one node has to keep or to do.
 * A figure of the node is the sum of these amounts, each times its cost (unit-costs.ts). The
 * benchmark fits the costs to the same amounts, so no formula has a second home.
 *
 * Keys are taken to be written and read evenly, and independently of each other. A write has all
 * fields of its record. Regions are taken to be alike: each has as many nodes and writers, and
 * names all the others.
 */
import * as v from '../../engine/checks/schema.js'
import { changeSpanMs, intervals, regionBeatMs, timingOf,
  TimingConfig } from '../../engine/timing.js'
import type { CacheShape } from '../../replication/membership/cache-shape.js'

/** The data of one cache, and the work on it. */
export interface CacheDemand {
  /** The clusters that share the cache. Each has all records, and applies all writes. */
  readonly regions: number
  readonly records: number
  /** Of the key and the values, without the names of fields. */
  readonly recordBytes: number
  readonly indexes: number
  /** The share of the shards that are in memory: above 0, and at most 1. */
  readonly residentShare: number
  /** Of all regions together. */
  readonly writesPerSecond: number
  /** In each region. */
  readonly getsPerSecond: number
  /** In each region. Each of them is given every write. */
  readonly consumerGroups: number
}

/** One node of a cluster under a demand. */
export interface NodeSituation extends CacheDemand, CacheShape {
  /** Of its region. */
  readonly nodes: number
  /** The placement groups of this node. */
  readonly heldGroups: number
  /** The writes of so long share a flush, and a poll of each consumer group. */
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
 * A shard that is being asked of one region is asked of the next in a question of its own. Counted
 * in the simulation: up to 1.2 times the questions with three regions, and 1.6 with four.
 */
const QUESTIONS_PER_THIRD_REGION = 0.25

function chanceOfAny (eventsPerSecond: number, withinMs: number): number {
  return -Math.expm1(-eventsPerSecond * withinMs / 1000)
}

/** In how many intervals of a second at least one event falls: those of one interval share it. */
function busyIntervals (eventsPerSecond: number, intervalMs: number): number {
  return chanceOfAny(eventsPerSecond, intervalMs) * 1000 / intervalMs
}

/**
 * The amounts that other regions add for a node which applies and takes so many writes.
 * Each node hears every offer of every node there, so these amounts grow with the nodes.
 */
function ofRegions (situation: NodeSituation, writes: number, taken: number) {
  const { regions, nodes, groups, shards, replicas, heldGroups, writesPerSecond } = situation
  const others = regions - 1
  // A long step has one question to each source. It has two offers: one of the writes of this
  // region, and one of those that have arrived.
  const batchMs = Math.max(intervals.regionBatchMs, situation.stepMs)
  const offerMs = Math.max(intervals.regionBatchMs, situation.stepMs / 2)
  // An offer goes out at each beat, and a batch's time after the first change since the last one.
  const offersOfNode = 1000 / regionBeatMs(timing) + writes / (1 + writes * offerMs / 1000)
  const offers = others * nodes * offersOfNode
  // The nodes of one other region that forward any of the placement groups which this one forwards.
  const sources = nodes * (1 - (1 - 1 / nodes) ** (heldGroups / replicas))
  const askedOfEach = sources * busyIntervals(taken / regions / sources, batchMs)
  const forwardedShards = shards * heldGroups / groups / replicas
  return {
    farNode: others * nodes,
    offer: offers,
    /** With each offer that it hears, a node goes through its placement groups. */
    offerAndGroup: offers * heldGroups,
    /** An offer took longer in the largest simulation. Its cause is not known. */
    offerAndNode: offers * others * nodes,
    /** An offer has a bit for each placement group. */
    offerBit: offers * groups,
    offeredShard: others * shards * busyIntervals(writesPerSecond / shards, batchMs),
    /** It answers as many as it asks. */
    question: others * askedOfEach * (1 + (others - 1) * QUESTIONS_PER_THIRD_REGION),
    /** A diff of one shard. A forwarder fetches those of the others, and they fetch its own. */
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
  // One holder takes a write from its client or from another region. One answers a get, and one
  // gives a change to a consumer.
  const taken = writes / replicas
  const gets = situation.getsPerSecond * share / replicas
  const deliveries = taken * consumerGroups
  // That holder publishes the write for the others, and the server sends it back as well.
  const isShared = replicas > 1
  const far = ofRegions(situation, writes, taken)
  // The writes that come from other regions are among `writes` already.
  const givenAway = taken * (regions - 1) / regions
  const carried = writes + (isShared ? 2 * taken : 0) + gets + deliveries + givenAway
  return {
    ...far,
    node: 1,
    peer: nodes - 1,
    /** With each heartbeat that it hears, a node goes through all its peers. */
    peerPair: (nodes - 1) ** 2,
    /** Each node knows every copy of every placement group, and which have changed lately. */
    groupCopy: groups * replicas,
    changedCopy: groups * replicas * chanceOfAny(writesPerGroup, changeSpanMs(timing)),
    /** Placement has a draw for each pair of them. */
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
    /** A flush that other holders get and confirm; a batch is its part for one placement group. */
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
