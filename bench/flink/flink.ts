/**
 * The Flink connector in real jobs: how fast one subtask of a source reads a cache, and how long a
 * lookup by key takes. The jobs are in Speed.java, beside the tests of the connector.
 */
import { chunksOf } from '../../engine/base/collections.js'
import type { Fields } from '../../engine/base/values.js'
import { CACHE, CLUSTER, inPlace, startCluster } from '../cluster.js'
import { atLeast, atMost, median, quantile, short, table, targetsTable,
  type Target } from '../measure.js'
import { retailRecords } from '../retail.js'
import { buildFlinkClient, LIGHT_JVM, runJava } from './java.js'

const LOOKUPS_PER_SECOND = 1000

export interface FlinkReport {
  readonly records: number
  /** Records per second, in each round. */
  readonly rates: number[]
  readonly lookupMs: { readonly p50: number, readonly p95: number, readonly p99: number }
  readonly targets: readonly Target[]
  readonly pass: boolean
}

export function runFlink (quick: boolean): Promise<FlinkReport> {
  const [records, rounds, lookups] = quick ? [3000, 1, 300] : [250_000, 5, 21_000]
  return inPlace(async place => {
    const build = await buildFlinkClient(place)
    const { nats, cache } = await startCluster(place, [])
    const rows = await retailRecords(quick)
    const all = Array.from(
      { length: records },
      (_, i): [string, Fields] => [`sku${i}`, rows[i % rows.length] as Fields]
    )
    for (const some of chunksOf(all, 4096)) await cache.putMany(some)
    let measured = { rates: [] as number[], lookupMs: [] as number[] }
    await runJava(place, build, [
      ...quick ? LIGHT_JVM : ['-XX:+UseSerialGC'],
      'millpond.flink.programs.Speed',
      ...[nats.url, CLUSTER, CACHE, records, rounds, lookups, LOOKUPS_PER_SECOND].map(String)
    ], line => {
      if (line.startsWith('{')) measured = JSON.parse(line) as typeof measured
    })
    const { rates } = measured
    const at = (share: number): number => quantile(measured.lookupMs, share)
    const lookupMs = { p50: at(0.5), p95: at(0.95), p99: at(0.99) }
    const targets = [
      atLeast('records/s of one source subtask', median(rates), 50_000),
      atMost('p95 of a lookup, in ms', lookupMs.p95, 3)
    ]
    return { records, rates, lookupMs, targets, pass: quick || targets.every(it => it.pass) }
  })
}

export function flinkTable ({ records, rates, lookupMs, targets }: FlinkReport): string {
  return [
    `${records} records on two nodes, and ${LOOKUPS_PER_SECOND} lookups per second`,
    table([
      ['source, records/s in each round', rates.map(short).join(' ')],
      ...Object.entries(lookupMs).map(([name, ms]) => [`lookup, ${name} in ms`, short(ms)])
    ]),
    targetsTable(targets)
  ].join('\n\n')
}
