/**
 * The model of sizing (SPEC I15, ADR 87), second half: what each unit of amounts.ts costs a node.
 * This is the one home of these numbers. `npm run bench -- sizing` fits them, and tests hold them
 * against its recorded observations and against docs/sizing.md.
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
  /** The most memory that the process has had, by its live heap. */
  readonly process: { readonly baseBytes: number, readonly perHeapByte: number }
}

export type NodeFigures = Readonly<
  Record<Exclude<keyof UnitCosts, 'process'> | 'processBytes', number>
>

export const UNIT_COSTS: UnitCosts = {
  heapBytes: {
    node: 28_800_000,
    shard: 3540,
    record: 153,
    recordByte: 1.21,
    indexEntry: 79.2,
    peer: 0,
    groupCopy: 1010,
    nodeAndGroup: 0,
    farNode: 1200
  },
  diskBytes: {
    node: 13_800_000,
    storedShard: 2320,
    storedRecord: 4.12,
    storedByte: 1.12
  },
  cpuUs: {
    node: 6780,
    flush: 1950,
    sharedFlush: 1030,
    batch: 32.1,
    delta: 0,
    write: 5.48,
    indexWrite: 20.8,
    get: 49.2,
    poll: 294,
    polledShard: 0,
    carriedByte: 0.0121,
    question: 764,
    crossing: 54.7,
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
    batch: 228,
    sharedDelta: 68.9,
    get: 218,
    poll: 931,
    polledShard: 93.8,
    carried: 18.4,
    carriedByte: 0.985,
    question: 710,
    crossing: 0,
    peer: 150,
    groupCopy: 5.46,
    changedCopy: 49,
    offer: 70.2,
    offerBit: 0.216,
    offeredShard: 11.3
  },
  process: {
    baseBytes: 97_500_000,
    perHeapByte: 1.52
  }
}

/** The most that any node of those observations had. */
export const MEASURED_UP_TO = {
  regions: 3,
  'nodes in a region': 67,
  replicas: 3,
  'bytes in a record': 1000,
  indexes: 2,
  'consumer groups': 2,
  'records on a node': 1_000_000,
  'shards on a node': 8192,
  'writes a second on a node': 30_000,
  'writes a second in linked regions': 6000,
  'gets a second on a node': 6000
}

export function figuresOf (situation: NodeSituation): NodeFigures {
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
