/** The rows of the benchmark: what is measured, beside which system, and its bounds. */
import type { SystemName } from './system.js'
import { delivered, firstLoad, latency, manyGets, serialGets, slowConsumer, written, type Figures,
  type Trial } from './trials.js'

export interface PipelineRow {
  readonly name: string
  readonly trial: Trial
  /** Default: 100,000. */
  readonly puts?: number
  /** Default: as many as puts. */
  readonly live?: number
  readonly replicas?: number
  /** Whether the node writes and reads by itself. */
  readonly isLocal?: boolean
  /** The other side, and its trial where that is another. */
  readonly peer?: SystemName
  readonly peerTrial?: Trial
  /** For a side that is many times slower. Default: as many as puts. */
  readonly peerPuts?: number
  /** At least so many times as fast as the other side: by rate, or else by median time. */
  readonly times?: number
  readonly most?: Figures
}

/** Of the whole turn, with its wait for a processor. */
const turnMs = 50
const ACKNOWLEDGED = { peer: 'jetstream', peerPuts: 25_000, times: 5, most: { turnMs } } as const

export const ROWS: readonly PipelineRow[] = [
  {
    name: 'buffered puts',
    trial: written({}),
    peer: 'jetstream',
    times: 1.2,
    most: { nodeUs: 5, writerUs: 4, turnMs }
  },
  {
    name: 'buffered putMany',
    trial: written({ by: 'putMany' }),
    peer: 'millpond',
    peerTrial: written({}),
    times: 1,
    most: { nodeUs: 5, writerUs: 2.5, turnMs }
  },
  { name: 'buffered sink', trial: written({ by: 'sink' }), most: { writerUs: 2.5, turnMs } },
  { name: 'two replicas, buffered', trial: written({}), replicas: 2, most: { turnMs } },
  { name: 'hot keys, coalesced', trial: written({}), live: 1000, peer: 'jetstream', times: 3 },
  // Coalescing has no switch. These keys are too many for one batch.
  { name: 'hot keys, each sent', trial: written({}), live: 1100, peer: 'jetstream', times: 1.2 },
  { name: 'hot keys, slow consumer', trial: slowConsumer, live: 1000, most: { waiting: 1000 } },
  { name: 'durable puts', trial: written({ ack: 'durable' }), ...ACKNOWLEDGED },
  { name: 'durable putMany', trial: written({ ack: 'durable', by: 'putMany' }), ...ACKNOWLEDGED },
  { name: 'two replicas, default', trial: written({ ack: 'in-sync' }), replicas: 2 },
  { name: 'two replicas, ack 1', trial: written({ ack: 1 }), replicas: 2, ...ACKNOWLEDGED },
  {
    name: 'two replicas, durable 2',
    trial: written({ ack: { durable: 2 } }),
    replicas: 2,
    ...ACKNOWLEDGED
  },
  { name: 'delivered', trial: delivered, peer: 'redis-stream', times: 1 },
  { name: 'overwritten', trial: delivered, live: 10_000, peer: 'redis-stream' },
  { name: 'one process', trial: delivered, isLocal: true, peer: 'millpond', times: 3 },
  { name: 'first load', trial: firstLoad, peer: 'jetstream', times: 2 },
  { name: 'getMany', trial: manyGets, peer: 'redis-keys', times: 0.8 },
  { name: 'serial gets', trial: serialGets(false), puts: 30_000, peer: 'nats', times: 0.87 },
  { name: 'gets beside 20k puts/s', trial: serialGets(true), puts: 40_000, most: { p95Ms: 3 } },
  {
    name: 'latency at 1k/s',
    trial: latency(1000),
    puts: 2000,
    peer: 'redis-stream',
    most: { p50Ms: 2, p99Ms: 10 }
  },
  {
    name: 'latency at 5k/s',
    trial: latency(5000),
    puts: 10_000,
    peer: 'redis-stream',
    most: { p99Ms: 15 }
  }
]
