/**
 * The cost of the dashboard to a node of 30,000 shards and a million records: once with all shards
 * in memory, and once with most of them cold. Each round has 1,000 puts, a pause, and then one
 * chunk of work after the other. The results are processor time of all threads, so that other
 * programs on the machine matter less. A wait within a chunk counts too, because the check for long
 * turns keeps the event loop busy. HTTP is left out.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { bucketCountsOf, History, MAX_RECENT_POINTS, DASHBOARD_MAX_COUNT_AGE_MS,
  type LiveCache } from '../../dashboard/stats/collectors.js'
import { EventLog } from '../../dashboard/stats/event-log.js'
import { Monitor, throughputOf } from '../../dashboard/stats/monitor.js'
import { intervals } from '../../engine/timing.js'
import { limits, openNode, type NodeConfig } from '../../index.js'
import type { LocalNode } from '../../node/lifecycle/local-node.js'
import { ProcessMetrics } from '../../node/observe/metrics.js'
import type { CacheReplica } from '../../node/replica/cache-replica.js'
import { systemPorts } from '../../node/system.js'
import { atMost, median, short, table, targetsTable, type Target } from '../measure.js'

const PUTS = 1000
/** A hundredth of a processor for each half of the work: the node's sample, and the merge. */
const MOST_SAMPLE_MS = intervals.dashboardPollMs / 50
const SAMPLE = 'a sample of the heat map'

/** In all, and of the longest turn of the event loop. */
interface Cost {
  readonly ms: number
  readonly turnMs: number
}

interface Size {
  readonly shards: number
  readonly records: number
  readonly rounds: number
}

/** Microseconds of processor time for a put, without and with the counting of shards and keys. */
type PutCosts = readonly [plain: number, counted: number]

export interface DashboardReport {
  readonly putMicros: PutCosts
  readonly rows: ReadonlyArray<{ name: string, resident: Cost, cold: Cost }>
  readonly shards: number
  readonly coldShards: number
  readonly targets: readonly Target[]
  readonly pass: boolean
}

function cpuMs (): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1000
}

async function costOf (work: () => unknown): Promise<Cost> {
  const begunMs = cpuMs()
  let [lastMs, turnMs] = [begunMs, 0]
  const look = (): void => {
    turnMs = Math.max(turnMs, cpuMs() - lastMs)
    lastMs = cpuMs()
    next = setImmediate(look)
  }
  let next = setImmediate(look)
  await work()
  clearImmediate(next)
  look()
  clearImmediate(next)
  return { ms: lastMs - begunMs, turnMs }
}

const medianOf = (all: readonly Cost[] = []): Cost => ({
  ms: median(all.map(it => it.ms)),
  turnMs: median(all.map(it => it.turnMs))
})

/** Each key of a round is another one, which is the worst case for the search for hot keys. */
async function putCostsOf (node: LocalNode, records: number, rounds: number): Promise<PutCosts> {
  const [{ heat }, cache] = [node.inside.replicas.get('c') as CacheReplica, node.cache('c')]
  const count = Math.min(records, 100_000)
  const micros: [number[], number[]] = [[], []]
  for (let round = 0; round < 4 * rounds; round++) {
    const isCounted = round % 4 === 1 || round % 4 === 2
    if (!isCounted) heat.close()
    const begunMs = cpuMs()
    for (let at = 0; at < count; at += PUTS) {
      const batch = Array.from({ length: PUTS }, (_, i) => [`key-${at + i}`, { n: round }] as const)
      if (isCounted) void heat.sample() // as a viewer does; most calls get the cached sample
      await cache.putMany(batch, { ack: 'buffered', timeoutMs: 120_000 })
    }
    micros[isCounted ? 1 : 0].push((cpuMs() - begunMs) * 1000 / count)
  }
  return [median(micros[0]), median(micros[1])]
}

async function costsOf ({ shards, records, rounds }: Size, more: Partial<NodeConfig>) {
  const { clock } = systemPorts
  const metrics = new ProcessMetrics({})
  const config = { cluster: 'bench', caches: { c: { shards, replicas: 1 } }, ...more }
  const node = await openNode(config, { metrics })
  await node.whenReady()
  const cache = node.cache('c')
  const put = (from: number, count: number, n: number): Promise<void> =>
    cache.putMany(Array.from({ length: count }, (_, i) => [`key-${from + i}`, { n }] as const), {
      ack: 'buffered',
      timeoutMs: 120_000
    })
  for (let at = 0; at < records; at += PUTS) await put(at, PUTS, 0)
  await cache.resetGroup('g', 'latest', { timeoutMs: 120_000 })
  const recent = new History(intervals.dashboardTickMs, MAX_RECENT_POINTS)
  const log = new EventLog(clock, limits)
  const monitor = new Monitor(node as LocalNode, { clock, limits, readsLag: true, log, recent })
  const work: Record<string, () => unknown> = {
    'a point of the history, and the events': () =>
      recent.add(bucketCountsOf(metrics.histograms), throughputOf(monitor.update()), clock),
    [SAMPLE]: () => monitor.heatOf('c', monitor.caches.get('c') as LiveCache),
    'a status': () => node.statusOf(node.name, { maxCountAgeMs: DASHBOARD_MAX_COUNT_AGE_MS }),
    'a status that counts records': () => node.statusOf(node.name),
    'the lag of one group': () => cache.describeGroup('g', { timeoutMs: 120_000 })
  }
  const costs = new Map(Object.keys(work).map(name => [name, [] as Cost[]]))
  for (let round = 0; round < rounds; round++) {
    await put(0, PUTS, round)
    await sleep(intervals.dashboardPollMs)
    for (const [name, chunk] of Object.entries(work)) costs.get(name)?.push(await costOf(chunk))
  }
  const putMicros = more.dataDir === undefined
    ? await putCostsOf(node as LocalNode, records, rounds)
    : undefined
  const cold = node.status().caches['c']?.residency?.cold ?? 0
  await node.close()
  return { costs, cold, putMicros }
}

export async function runDashboard (quick: boolean): Promise<DashboardReport> {
  const size = quick
    ? { shards: 1000, records: 4000, rounds: 2 }
    : { shards: 30_000, records: 1_000_000, rounds: 11 }
  const { shards, records } = size
  const dataDir = mkdtempSync(join(tmpdir(), 'millpond-bench-'))
  try {
    const resident = await costsOf(size, {})
    const spilled = await costsOf(size, { dataDir, memoryBudgetBytes: records * 150 })
    const rows = [...resident.costs].map(([name, costs]) => ({
      name,
      resident: medianOf(costs),
      cold: medianOf(spilled.costs.get(name))
    }))
    const targets = rows.filter(({ name }) => name === SAMPLE).map(row =>
      atMost(`ms of ${row.name}`, Math.max(row.resident.ms, row.cold.ms), MOST_SAMPLE_MS)
    )
    const pass = quick || targets.every(it => it.pass)
    return {
      rows,
      putMicros: resident.putMicros as PutCosts,
      shards,
      coldShards: spilled.cold,
      targets,
      pass
    }
  } finally {
    rmSync(dataDir, { recursive: true, force: true })
  }
}

export function dashboardTable (report: DashboardReport): string {
  const { rows, putMicros: [plain, counted], shards, coldShards, targets } = report
  const lines = rows.map((
    { name, resident, cold }
  ) => [name, ...[resident.ms, resident.turnMs, cold.ms, cold.turnMs].map(short)])
  const head = [`${shards} shards`, 'ms, all resident', 'longest turn', `ms, ${coldShards} cold`,
    'longest turn']
  const puts = `a put takes ${short(plain)} µs, and ${short(counted)} µs while a heat map is open`
  return [table([head, ...lines]), puts, targetsTable(targets)].join('\n\n')
}
