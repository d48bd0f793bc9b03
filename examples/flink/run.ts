// A fast Flink job feeds two slow ones: one through a Kafka topic, and one through Millpond. This
// starts the servers, runs the jobs of Backlog.java in clients/flink, and draws how they fared.
//
//   node scripts/run.mjs examples/flink/run.ts [--seconds 300] [--out docs/images/backlog.svg]
import { writeFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { startKafka } from '../../bench/bridge/broker.js'
import { CACHE, CLUSTER, inPlace, startCluster } from '../../bench/cluster.js'
import { buildFlinkClient, LIGHT_JVM, runJava } from '../../bench/flink/java.js'
import { chartOf, type Sample } from './chart.js'

const { values: { seconds, out } } = parseArgs({
  options: {
    seconds: { type: 'string', default: '300' },
    out: { type: 'string', default: 'docs/images/backlog.svg' }
  }
})
if (!/^[1-9]\d{0,4}$/.test(seconds)) throw new Error('--seconds must be from 1 to 99999')

const samples: Sample[] = []
await inPlace(async place => {
  const build = await buildFlinkClient(place)
  const kafka = await startKafka({ ...place, log: console.error })
  await kafka.createTopic('updates')
  const { nats } = await startCluster(place, [])
  const program = ['millpond.flink.programs.Backlog', nats.url, CLUSTER, CACHE, ...kafka.brokers]
  await runJava(place, build, [...LIGHT_JVM, ...program, seconds], line => {
    if (!line.startsWith('{')) return
    samples.push(JSON.parse(line) as Sample)
    console.log(line)
  })
})
writeFileSync(out, chartOf(samples))
console.log(`wrote ${out}`)
