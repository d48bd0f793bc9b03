/**
 * A Kafka bridge beside its Kafka client, which only reads the same topic and parses its JSON. Both
 * run in this process, in turns, and each round has a new consumer group and new keys. A rate
 * counts from the first message to the last. The bridge is done when two replicas have the last
 * state of each key.
 */
import { loadKafka, MAX_BRIDGE_FETCH_BYTES } from '../../connectors/bridges/kafka.js'
import { MAX_BRIDGE_BATCH } from '../../connectors/bridges/streams.js'
import { Bridge, type Sink } from '../../connectors/index.js'
import type { Cache } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
import { CACHE, inPlace, startCluster } from '../cluster.js'
import { atLeast, median, medianRatio, short, table, targetsTable,
  type Target } from '../measure.js'
import { retailRecords } from '../retail.js'
import { startKafka } from './broker.js'

const TOPIC = 'sales'
const PARTITIONS = 4
const DEADLINE_MS = 600_000

export interface BridgeReport {
  readonly messages: number
  readonly keys: number
  /** Messages per second, in each round. */
  readonly client: number[]
  readonly bridge: number[]
  /** Microseconds of this process's CPU time per message, in each round. */
  readonly clientCpu: number[]
  readonly bridgeCpu: number[]
  readonly targets: readonly Target[]
  readonly pass: boolean
}

interface Measured {
  readonly rate: number
  readonly cpu: number
}

/** @returns a function that gives the rate and the CPU time of that many messages since now */
function startMeter (): (messages: number) => Measured {
  const [startMs, before] = [performance.now(), process.cpuUsage()]
  return messages => {
    const { user, system } = process.cpuUsage(before)
    return {
      rate: messages / (performance.now() - startMs) * 1000,
      cpu: (user + system) / messages
    }
  }
}

async function readAlone (brokers: string[], groupId: string, count: number) {
  const { Consumer } = await loadKafka()
  const consumer = new Consumer({ clientId: 'bench', groupId, bootstrapBrokers: brokers })
  try {
    const batches = await consumer.consume({
      topics: [TOPIC],
      mode: 'earliest',
      autocommit: false,
      batch: MAX_BRIDGE_BATCH,
      maxBytes: MAX_BRIDGE_FETCH_BYTES,
      maxWaitTime: 500
    })
    let [read, meter] = [0, undefined as ReturnType<typeof startMeter> | undefined]
    for await (const { messages } of batches) {
      meter ??= startMeter()
      for (const { value } of messages) read += Number('sku' in JSON.parse(value.toString()))
      if (read >= count) return meter(count)
    }
    throw new Error(`the client ended after ${read} of ${count} messages`)
  } finally {
    await consumer.close(true)
  }
}

async function readByBridge (brokers: string[], group: string, count: number, cache: Cache) {
  const bridge = new Bridge({
    cache: CACHE,
    from: { kafka: { brokers, topics: [TOPIC], group } },
    mapping: { key: 'sku', keyPrefix: `${group} ` }
  })
  const stop = new AbortController()
  const running = bridge.run({ cache: () => cache }, { signal: stop.signal })
  const sink = bridge.connectors['sink'] as Sink
  const until = (isDone: () => boolean) =>
    Promise.race([running, waitFor(isDone, 'the bridge', DEADLINE_MS)])
  const finished = () => sink.counts.written + sink.counts.coalesced
  try {
    await until(() => sink.counts.inFlight + finished() > 0)
    const [meter, before] = [startMeter(), finished()]
    await until(() => finished() >= count)
    return meter(count - before)
  } finally {
    stop.abort()
    await running
  }
}

export function runBridge (quick: boolean): Promise<BridgeReport> {
  const [messages, keys, rounds] = quick ? [20_000, 2000, 1] : [500_000, 50_000, 3]
  return inPlace(async place => {
    const kafka = await startKafka({ ...place, log: console.error })
    const { cache } = await startCluster(place, [])
    const records = await retailRecords(quick)
    await kafka.createTopic(TOPIC, PARTITIONS)
    await kafka.send(
      TOPIC,
      Array.from({ length: messages }, (_, i) => {
        const sku = `sku${i % keys}`
        return { key: sku, value: JSON.stringify({ sku, ...records[i % records.length] }) }
      })
    )
    const [alone, bridged]: [Measured[], Measured[]] = [[], []]
    for (let round = 0; round < rounds; round++) {
      alone.push(await readAlone(kafka.brokers, `client${round}`, messages))
      bridged.push(await readByBridge(kafka.brokers, `bridge${round}`, messages, cache))
    }
    const [client, bridge] = [alone.map(it => it.rate), bridged.map(it => it.rate)]
    const [clientCpu, bridgeCpu] = [alone.map(it => it.cpu), bridged.map(it => it.cpu)]
    const target = atLeast('bridge / client alone', medianRatio(bridge, client), 0.7)
    const pass = quick || target.pass
    return { messages, keys, client, bridge, clientCpu, bridgeCpu, targets: [target], pass }
  })
}

export function bridgeTable (report: BridgeReport): string {
  const row = (name: string, ...columns: number[][]) => [name, ...columns.map(median).map(short)]
  return [
    `${report.messages} messages of ${report.keys} keys, in ${PARTITIONS} partitions`,
    table([
      ['', 'messages/s', 'CPU µs/message'],
      row('Kafka client, reading and parsing', report.client, report.clientCpu),
      row('bridge, into two replicas on disk', report.bridge, report.bridgeCpu)
    ]),
    targetsTable(report.targets)
  ].join('\n\n')
}
