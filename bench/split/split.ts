/**
 * The cost of a split and of a merge to writers (SPEC R69). Two nodes with SQLite files hold all
 * records, and a real nats-server joins them. The first one writes at a steady rate, and times the
 * writes that wait for both. The same load is measured before, and from the start of each change
 * until no parent is left.
 */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { LIVE_VIEW_MS } from '../../cli/commands/admin.js'
import { startNatsServer } from '../../verification/chaos/network-nats.js'
import { connect, MillpondError, type MillpondClient, type NodeStatus } from '../../index.js'
import { BenchProcess, NODE_FLAGS } from '../engine/engine-rounds.js'
import { short, targetsTable, type Target } from '../measure.js'
import { collectorWorkOf, readTrace, traceFlags } from '../turns/collector-trace.js'
import { phaseOf, phasesTable, splitTargets, type SplitPhases } from './phases.js'
import type { SplitTasks, Written } from './split-process.js'

const PROGRAM = fileURLToPath(import.meta.url.replace(/split(\.\w+)$/, 'split-process$1'))
const [CLUSTER, CACHE] = ['bench', 'offers']
/** As docs/sizing.md advises. */
const RECORDS_PER_SHARD = 4000
const NAMES = ['a', 'b']
/** A count of the records would be the longest pause. */
const UNCOUNTED = { maxCountAgeMs: 3_600_000, timeoutMs: 60_000 }
const MOST_UNANSWERED = 200
const WARM_UP_MS = 3000
/** A minute: a shorter time has a major collection only by luck. */
const QUIET_LOOKS = 60_000 / LIVE_VIEW_MS

export interface SplitReport extends SplitPhases {
  readonly records: number
  readonly shards: number
  readonly writesPerSecond: number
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
  const traceOf = (name: string): string => join(folder, `trace-${name}`)
  const nodes = NAMES.map((name): NodeProcess => {
    mkdirSync(traceOf(name))
    return new BenchProcess(PROGRAM, [], [...NODE_FLAGS, ...traceFlags(traceOf(name))])
  })
  const ask = async (at: number, type: keyof SplitTasks, ...args: unknown[]) =>
    (await nodes[at]?.ask({ type, args }))?.result
  const under = async (work: () => Promise<void>): Promise<Written[]> => {
    await Promise.all([ask(0, 'begin', records, writesPerSecond), ask(1, 'begin', records, 0)])
    await work()
    return await Promise.all(NAMES.map((_, at) => ask(at, 'end'))) as Written[]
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
      await sleep(LIVE_VIEW_MS) // as `millpond split` does
      return (await statuses()).every(({ caches }) =>
        caches[CACHE]?.shards === to && (caches[CACHE].parentsLeft ?? 0) === 0
      )
    }
    await statuses()
    await under(() => sleep(quick ? 200 : WARM_UP_MS))
    const quiet = await under(async () => {
      for (let left = quick ? 1 : QUIET_LOOKS; left > 0; left--) await look(shards)
    })
    const change = async (how: 'split' | 'merge', to: number) => {
      const fromMs = performance.now()
      const written = await under(async () => {
        await admin[how](CACHE, to)
        while (!await look(to));
      })
      return [written, performance.now() - fromMs] as const
    }
    const [splitting, splitMs] = await change('split', 2 * shards)
    const [merging, mergeMs] = await change('merge', shards)
    const collectors = await Promise.all(NAMES.map(async (name, at) => {
      await ask(at, 'exit').catch(() => {}) // its end is the answer
      return collectorWorkOf(await readTrace(traceOf(name)))
    }))
    const phases = {
      quiet: phaseOf(quiet, collectors),
      splitting: phaseOf(splitting, collectors),
      merging: phaseOf(merging, collectors)
    }
    const targets = splitTargets(phases)
    const [[load = 0], pass] = [loadavg(), targets.every(target => target.pass)]
    const measured = { ...phases, splitMs, mergeMs, unanswered, load }
    return { records, shards, writesPerSecond, ...measured, targets, pass }
  } finally {
    await client?.close()
    for (const node of nodes) node.stop()
    await server.stop()
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  }
}

export function splitTable (report: SplitReport): string {
  return [
    `${report.records} records, ${report.shards} shards doubled in ${short(report.splitMs)} ms, ` +
    `and halved in ${short(report.mergeMs)} ms`,
    phasesTable(report),
    targetsTable(report.targets)
  ].join('\n\n')
}
