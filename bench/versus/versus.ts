/**
 * The headline benchmark: Millpond beside Redis on the same job, with two replicas and default
 * settings. The systems take turns in each run. Figures are medians over the runs, and so are the
 * ratios, which are each taken within one run.
 */
import { atLeast, atMost, median, medianRatio, short, table, targetsTable,
  type Target } from '../measure.js'
import { SYSTEMS, type SystemName } from './systems.js'
import { runTrial, type Figures } from './trial.js'
import { WORKLOADS } from './workloads.js'

export interface VersusOptions {
  readonly quick: boolean
  /** A part of the names of the systems. */
  readonly only: string
  readonly workload: keyof typeof WORKLOADS
  readonly records?: number | undefined
  readonly shards: number
  readonly runs: number
}

export interface VersusReport {
  readonly suite: 'versus'
  /** What was run, and on which servers. */
  readonly setting: string
  readonly figures: Partial<Record<SystemName, Figures>>
  /** Millpond over Redis. */
  readonly ratios: Figures
  readonly targets: readonly Target[]
  readonly pass: boolean
}

/** The label of each figure, and the bound of its ratio. */
const ROWS: Record<keyof Figures, readonly [string, typeof atLeast?, number?]> = {
  load: ['load, records/s', atLeast, 2],
  updates: ['field updates/s', atLeast, 1.2],
  updateCpuUs: ['processor time of all servers for an update, µs'],
  slowestBatchMs: ['slowest batch of updates, ms'],
  putsBesideConsumer: ['puts/s beside a consumer'],
  delivered: ['delivered, records/s', atLeast, 2],
  firstRead: ['first read by a new group, records/s', atLeast, 2],
  manyGets: ['gets in batches, records/s', atLeast, 2],
  getP50Ms: ['single get, p50, ms'],
  getP99Ms: ['single get, p99, ms'],
  p50Ms: ['put to consumer at 5,000/s, p50, ms', atMost, 2],
  p99Ms: ['put to consumer at 5,000/s, p99, ms', atMost, 1.5],
  loadedBytes: ['resident bytes a record, loaded'],
  updatedBytes: ['resident bytes a record, after updates', atMost, 1.3],
  diskBytes: ['disk bytes a record, after updates']
}
const FIGURES = Object.keys(ROWS) as Array<keyof Figures>

export async function runVersus (options: VersusOptions): Promise<VersusReport> {
  const { quick, only, shards, records = quick ? 5000 : 1_000_000 } = options
  const size = { records, shards, pacedMs: quick ? 300 : 15_000, settleMs: quick ? 200 : 2500 }
  const [workload, runs] = [await WORKLOADS[options.workload](), quick ? 1 : options.runs]
  const names = (Object.keys(SYSTEMS) as SystemName[]).filter(name => name.includes(only))
  if (names.length === 0) throw new Error(`--only takes one of ${Object.keys(SYSTEMS).join(', ')}`)
  const [trials, versions] = [new Map<SystemName, Figures[]>(), new Set<string>()]
  for (let run = 0; run < runs; run++) {
    for (const name of names) {
      const { version, figures } = await runTrial(name, workload, size)
      versions.add(version)
      trials.getOrInsert(name, []).push(figures)
    }
  }
  const valuesOf = (name: SystemName, figure: keyof Figures): number[] =>
    trials.get(name)?.map(it => it[figure] ?? NaN) ?? []
  const each = (valueOf: (figure: keyof Figures) => number): Figures =>
    Object.fromEntries(FIGURES.map(figure => [figure, valueOf(figure)]))
  const ratios = each(it => medianRatio(valuesOf('millpond', it), valuesOf('redis', it)))
  const targets = FIGURES.flatMap(figure => {
    const [[label, check, bound = NaN], ratio = NaN] = [ROWS[figure], ratios[figure]]
    return quick || only !== '' || check === undefined ? [] : [check(label, ratio, bound)]
  })
  return {
    suite: 'versus',
    setting: `${options.workload}: ${
      short(records)
    } records, ${shards} shards, medians of ${runs}; ${[...versions].join(', ')}`,
    figures: Object.fromEntries(names.map(name => [name, each(it => median(valuesOf(name, it)))])),
    ratios,
    targets,
    pass: targets.every(({ pass }) => pass)
  }
}

export function versusTable ({ setting, figures, ratios, targets }: VersusReport): string {
  const columns = [...Object.values(figures), ratios]
  const rows = FIGURES.map(it => [ROWS[it][0], ...columns.map(column => short(column[it] ?? NaN))])
  const head = ['', ...Object.keys(figures), 'millpond / redis']
  return [setting, table([head, ...rows]), targetsTable(targets)].join('\n\n')
}
