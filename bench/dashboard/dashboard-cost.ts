/**
 * The cost of the dashboard to a node of 30,000 shards (ADR 73): once with all of them in memory,
 * and once with most of them cold. Each round has 1,000 puts, a second of rest, and then one piece
 * of work after the other. The figures are processor time of all threads, so that other programs on
 * the machine matter less. A wait within a piece counts too: the look for long turns keeps the
 * event loop busy. HTTP is left out.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Journal } from '../../dashboard/figures/journal.js'
import { Observed } from '../../dashboard/figures/observed.js'
import { RateHistory, totalsOf } from '../../dashboard/figures/rate-history.js'
import type { ShardHeat } from '../../dashboard/figures/shard-heat.js'
import { intervals } from '../../engine/timing.js'
import { limits, openNode, type NodeConfig } from '../../index.js'
import type { LocalNode } from '../../node/life/local-node.js'
import { ProcessMetrics } from '../../node/observe/process-metrics.js'
import { systemPorts } from '../../node/system-ports.js'
import { atMost, median, short, table, targetsTable, type Target } from '../measure.js'

const RECORDS_PER_SHARD = 4
const PUTS = 1000
const MOST_SAMPLE_MS = 20
const SAMPLE = 'a sample of the heat map'

/** In all, and of the longest turn of the event loop. */
interface Cost {
  readonly ms: number
  readonly turnMs: number
}

export interface DashboardReport {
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

async function costsOf (shards: number, rounds: number, more: Partial<NodeConfig>) {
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
  for (let at = 0; at < shards * RECORDS_PER_SHARD; at += PUTS) await put(at, PUTS, 0)
  await cache.resetGroup('g', 'latest', { timeoutMs: 120_000 })
  const recent = new RateHistory(intervals.dashboardTickMs, limits.maxRecentPoints)
  const journal = new Journal(clock, limits)
  const observed = new Observed(node as LocalNode, { clock, limits, metrics, journal, recent })
  const work: Record<string, () => unknown> = {
    'a point of the history': () => recent.note(totalsOf(metrics.histograms, 0), clock),
    [SAMPLE]: () => (observed.heat.get('c') as ShardHeat).sample(),
    'a status': () => node.statusOf(node.name, { maxCountAgeMs: intervals.dashboardCountAgeMs }),
    'a status that counts records': () => node.statusOf(node.name),
    'the lag of one group': () => cache.describeGroup('g', { timeoutMs: 120_000 })
  }
  const costs = new Map(Object.keys(work).map(name => [name, [] as Cost[]]))
  for (let round = 0; round < rounds; round++) {
    await put(0, PUTS, round)
    await sleep(intervals.dashboardTickMs)
    for (const [name, piece] of Object.entries(work)) costs.get(name)?.push(await costOf(piece))
  }
  const cold = node.status().caches['c']?.residency?.cold ?? 0
  await node.close()
  return { costs, cold }
}

export async function runDashboard (quick: boolean): Promise<DashboardReport> {
  const [shards, rounds] = quick ? [1000, 2] : [30_000, 11]
  const dataDir = mkdtempSync(join(tmpdir(), 'millpond-bench-'))
  try {
    const resident = await costsOf(shards, rounds, {})
    const spilled = await costsOf(shards, rounds, { dataDir, memoryBudgetBytes: shards * 1500 })
    const rows = [...resident.costs].map(([name, costs]) => ({
      name,
      resident: medianOf(costs),
      cold: medianOf(spilled.costs.get(name))
    }))
    const targets = rows.filter(({ name }) => name === SAMPLE).map(row =>
      atMost(`ms of ${row.name}`, Math.max(row.resident.ms, row.cold.ms), MOST_SAMPLE_MS)
    )
    const pass = quick || targets.every(it => it.pass)
    return { rows, shards, coldShards: spilled.cold, targets, pass }
  } finally {
    rmSync(dataDir, { recursive: true, force: true })
  }
}

export function dashboardTable ({ rows, shards, coldShards, targets }: DashboardReport): string {
  const lines = rows.map((
    { name, resident, cold }
  ) => [name, ...[resident.ms, resident.turnMs, cold.ms, cold.turnMs].map(short)])
  const head = [`${shards} shards`, 'ms, all resident', 'longest turn', `ms, ${coldShards} cold`,
    'longest turn']
  return [table([head, ...lines]), targetsTable(targets)].join('\n\n')
}
