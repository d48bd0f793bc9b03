/** The part `memory`: whether a node with default settings keeps its rates as it grows. */
import { atLeast, atMost } from '../measure.js'
import type { PartRun } from './phases.js'
import { Traffic } from './traffic.js'

const BASE_RECORDS = 1_000_000
/** The sizes that are measured on the way, as multiples of the first. */
const MULTIPLES = [1, 5, 10, 20]

export async function measureMemory (run: PartRun): Promise<void> {
  const { setting: { records }, results: { phases } } = run
  const traffic = new Traffic(run)
  const base = Math.min(BASE_RECORDS, Math.ceil(records / 2))
  const sizes = [...MULTIPLES.map(times => times * base).filter(size => size < records), records]
  const rates = []
  for (const size of sizes) {
    // The rate of loading at a size is that of its last records, not the mean since the start.
    const timedFrom = size - Math.max(base, Math.ceil(size / 10))
    let load = run.loaded < timedFrom ? await traffic.load('fill', timedFrom) : undefined
    if (load === undefined || run.loaded === timedFrom) load = await traffic.load('load', size)
    rates.push({ load, updates: await traffic.updates(), gets: await traffic.batchedGets() })
    if (run.loaded < size) break
  }
  run.note('memory budget, bytes', (await run.status())?.residency?.budgetBytes ?? NaN)
  run.note('resident bytes for a record', (phases.at(-1)?.residentBytes ?? NaN) / run.loaded)
  run.judge(atLeast('records loaded', run.loaded, records))
  const [first, last] = [rates[0], rates.at(-1)]
  for (const name of ['load', 'updates', 'gets'] as const) {
    const ratio = (last?.[name].perSecond ?? NaN) / (first?.[name].perSecond ?? NaN)
    run.judge(atLeast(`${name} at ${run.loaded} / at ${base} records`, ratio, 0.7))
  }
  run.judge(atMost('longest stall, ms', Math.max(...phases.map(it => it.stallMs)), 100))
  run.judge(atMost('shards evicted', phases.at(-1)?.evictions ?? NaN, 0))
}
