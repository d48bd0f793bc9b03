/**
 * The benchmark of growth: costs against the sizes of records, shards and caches. Each point has a
 * process of its own, so that it pays for no other's heap. Linux only.
 */
import { execFileSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { short, table, targetsTable, type Target } from '../measure.js'
import { CACHE_CURVES } from './cache-curves.js'
import { judgeCurve, type Costs, type Curve, type Series } from './curve.js'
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
export function runGrowth (quick: boolean, only: string): GrowthReport {
  const chosen = CURVES.filter(({ name }) => name.includes(only))
  if (chosen.length === 0) {
    throw new Error(`the curves are: ${CURVES.map(({ name }) => name).join('; ')}`)
  }
  const scale = quick ? QUICK_SCALE : 1
  const judged = chosen.map(curve => {
    const sizes = quick ? [Math.ceil((curve.sizes[0] as number) / scale)] : curve.sizes
    return judgeCurve({ ...curve, sizes }, sizes.map(size => pointOf(curve.name, size, scale)))
  })
  const series = judged.flatMap(each => each.series)
  const targets = judged.flatMap(each => each.targets)
  return { suite: 'growth', series, targets, pass: quick || targets.every(({ pass }) => pass) }
}

function pointOf (name: string, size: number, scale: number): Costs {
  const program = fileURLToPath(import.meta.resolve('./growth-process.js'))
  const args = [...process.execArgv, '--expose-gc', program, name, String(size), String(scale)]
  const text = execFileSync(process.execPath, args, { encoding: 'utf8', timeout: POINT_TIMEOUT_MS })
  return JSON.parse(text) as Costs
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
