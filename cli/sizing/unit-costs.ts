/**
 * The second half of the model: what each unit costs a node. These numbers are defined only here.
 * `npm run bench -- sizing` fits them, and tests check them against its recorded observations and
 * against docs/sizing.md.
 */
import { amountsOf, costOf, type CostsByUnit, type NodeSituation } from './amounts.js'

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
