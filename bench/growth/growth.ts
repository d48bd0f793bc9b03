/**
 * The benchmark of growth: costs against the sizes of records, shards and caches. Each point has a
 * process of its own, so that it pays for no other's heap. Linux only.
 */
import { execFileSync } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { short, table, targetsTable, type Target } from '../measure.js'
import { collectorWorkOf, readTrace, traceFlags } from '../turns/collector-trace.js'
import type { Turn } from '../turns/turn-meter.js'
import { CACHE_CURVES } from './cache-curves.js'
import { judgeCurve, type Costs, type Curve, type Series } from './curve.js'
import { pausesOf } from './pauses.js'
import { RECORD_CURVES } from './record-curves.js'
import { SHARD_CURVES } from './shard-curves.js'

export interface GrowthReport {
  readonly suite: 'growth'
  readonly series: readonly Series[]
  readonly targets: readonly Target[]
  readonly pass: boolean
}

export const CURVES: readonly Curve[] = [...RECORD_CURVES, ...SHARD_CURVES, ...CACHE_CURVES]

const QUICK_SCALE = 100
const POINT_TIMEOUT_MS = 600_000

/** @param only a part of the name of a curve; '' for all */
export async function runGrowth (quick: boolean, only: string): Promise<GrowthReport> {
  const chosen = CURVES.filter(({ name }) => name.includes(only))
  if (chosen.length === 0) {
    throw new Error(`the curves are: ${CURVES.map(({ name }) => name).join('; ')}`)
  }
  const scale = quick ? QUICK_SCALE : 1
  const judged: Array<ReturnType<typeof judgeCurve>> = []
  for (const curve of chosen) {
    const sizes = quick ? [Math.ceil((curve.sizes[0] as number) / scale)] : curve.sizes
    const points: Costs[] = []
    for (const size of sizes) points.push(await pointOf(curve.name, size, scale))
    judged.push(judgeCurve({ ...curve, sizes }, points))
  }
  const series = judged.flatMap(each => each.series)
  const targets = judged.flatMap(each => each.targets)
  return { suite: 'growth', series, targets, pass: quick || targets.every(({ pass }) => pass) }
}

async function pointOf (name: string, size: number, scale: number): Promise<Costs> {
  const program = fileURLToPath(import.meta.resolve('./growth-process.js'))
  const dir = await mkdtemp(join(tmpdir(), 'millpond-growth-'))
  try {
    const flags = [...process.execArgv, ...traceFlags(dir)]
    const args = [...flags, program, name, String(size), String(scale)]
    const text = execFileSync(process.execPath, args, {
      encoding: 'utf8',
      timeout: POINT_TIMEOUT_MS
    })
    const { costs, turns } = JSON.parse(text) as { costs: Costs, turns?: Turn[] }
    return { ...costs, ...turns && pausesOf(turns, collectorWorkOf(await readTrace(dir))) }
  } finally {
    await rm(dir, { recursive: true, force: true })
  }
}

export function growthTable ({ series, targets }: GrowthReport): string {
  const rows = series.map(({ name, sizes, values, slope }) => [
    name,
    sizes.map(short).join(' / '),
    values.map(short).join(' / '),
    Number.isFinite(slope) ? slope.toFixed(2) : '-'
  ])
  return [table([['', 'sizes', 'costs', 'slope'], ...rows]), targetsTable(targets)].join('\n\n')
}
