/**
 * The cost of a split and of a merge to writers (SPEC R69). Two nodes with SQLite files hold all
 * records, and a real nats-server joins them. One of them writes at a steady rate, and times the
 * writes that wait for both. The same load is measured before, and from the start of each change
 * until no parent is left.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { startNatsServer } from '../../chaos/network/nats-server.js'
import { connect, MillpondError, type MillpondClient, type NodeStatus } from '../../index.js'
import { BenchProcess } from '../engine/engine-rounds.js'
import { atMost, short, table, targetsTable, type Target } from '../measure.js'
import type { Latencies, SplitTasks } from './split-process.js'

const PROGRAM = fileURLToPath(import.meta.url.replace(/split(\.\w+)$/, 'split-process$1'))
const [CLUSTER, CACHE] = ['bench', 'offers']
/** As docs/sizing.md advises. */
const RECORDS_PER_SHARD = 4000
const NAMES = ['a', 'b']
/** A count of the records would be the longest pause. */
const UNCOUNTED = { maxCountAgeMs: 3_600_000, timeoutMs: 60_000 }

const MOST_UNANSWERED = 200

export interface SplitReport {
  readonly records: number
  readonly shards: number
  readonly writesPerSecond: number
  readonly quiet: Latencies
  readonly splitting: Latencies
  readonly merging: Latencies
  readonly splitMs: number
  readonly mergeMs: number
  /** Looks at a node that had no answer: the figures of such a run tell of the machine. */
  readonly unanswered: number
  /** Of the machine, over the last minute. */
  readonly load: number
  readonly targets: readonly Target[]
  readonly pass: boolean
}

type NodeProcess = BenchProcess<{ type: keyof SplitTasks, args: unknown[] }, { result: unknown }>

export async function runSplitBench (
  quick: boolean,
  records = quick ? 5000 : 1_000_000,
  writesPerSecond = quick ? 1000 : 20_000
): Promise<SplitReport> {
  const shards = quick ? 64 : Math.ceil(records / RECORDS_PER_SHARD)
  const server = await startNatsServer()
  const folder = mkdtempSync(join(tmpdir(), 'millpond-split-'))
  const nodes = NAMES.map((): NodeProcess => new BenchProcess(PROGRAM))
  const ask = async (at: number, type: keyof SplitTasks, ...args: unknown[]) =>
    (await nodes[at]?.ask({ type, args }))?.result
  const under = async (work: () => Promise<void>): Promise<Latencies> => {
    await ask(0, 'begin', records, writesPerSecond)
    await work()
    return await ask(0, 'end') as Latencies
  }
  let client: MillpondClient | undefined
  let unanswered = 0
  try {
    const where = { cluster: CLUSTER, nats: { servers: server.url } }
    const settings = { ...where, expectNodes: 2, caches: { [CACHE]: { shards, replicas: 2 } } }
    await Promise.all(
      NAMES.map((name, at) => ask(at, 'open', { ...settings, name, dataDir: join(folder, name) }))
    )
    await ask(0, 'fill', records)
    const admin = client = await connect(where)
    // On a busy machine a node may stand still for longer than the failure timeout.
    const statuses = () =>
      Promise.all(
        NAMES.map(name =>
          admin.statusOf(name, UNCOUNTED).catch((error: unknown): Pick<NodeStatus, 'caches'> => {
            if (
              error instanceof MillpondError && error.retryable && ++unanswered < MOST_UNANSWERED
            ) return { caches: {} }
            throw error
          })
        )
      )
    const look = async (to: number): Promise<boolean> => {
      await sleep(250)
      return (await statuses()).every(({ caches }) =>
        caches[CACHE]?.shards === to && (caches[CACHE].parentsLeft ?? 0) === 0
      )
    }
    await statuses()
    await under(() => sleep(quick ? 200 : 3000)) // its code has not run yet
    const quiet = await under(async () => {
      for (let left = quick ? 2 : 40; left > 0; left--) await look(shards)
    })
    const change = async (how: 'split' | 'merge', to: number) => {
      const fromMs = performance.now()
      const latencies = await under(async () => {
        await admin[how](CACHE, to)
        while (!await look(to));
      })
      return [latencies, performance.now() - fromMs] as const
    }
    const [splitting, splitMs] = await change('split', 2 * shards)
    const [merging, mergeMs] = await change('merge', shards)
    const targets = Object.entries({ split: splitting, merge: merging }).flatMap(([how, it]) => [
      atMost(`${how}: longest pause of a key, ms`, it.longestMs, 50),
      atMost(`${how}: p99 / quiet p99`, it.p99Ms / quiet.p99Ms, 2),
      atMost(`${how}: failed writes`, it.failed, 0)
    ])
    const [[load = 0], pass] = [loadavg(), targets.every(target => target.pass)]
    const measured = { quiet, splitting, merging, splitMs, mergeMs, unanswered, load }
    return { records, shards, writesPerSecond, ...measured, targets, pass }
  } finally {
    await client?.close()
    for (const node of nodes) node.stop()
    await server.stop()
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  }
}

export function splitTable (report: SplitReport): string {
  const rows = (['quiet', 'splitting', 'merging'] as const).map(name => {
    const { writes, p50Ms, p99Ms, longestMs } = report[name]
    return [name, ...[writes, p50Ms, p99Ms, longestMs].map(short)]
  })
  return [
    `${report.records} records, ${report.shards} shards doubled in ${short(report.splitMs)} ms, ` +
    `and halved in ${short(report.mergeMs)} ms`,
    table([['', 'writes', 'p50 ms', 'p99 ms', 'longest ms'], ...rows]),
    targetsTable(report.targets)
  ].join('\n\n')
}
