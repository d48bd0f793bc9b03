/**
 * The whole way, from a writer's process through a node to a consumer's process, beside JetStream
 * KV and Redis. The sides of a row take turns, round by round; figures are medians.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startNatsServer } from '../../chaos/network/nats-server.js'
import { ensureServer } from '../ensure-server.js'
import { atLeast, atMost, median, medianRatio, quantile, short, table, targetsTable,
  type Target } from '../measure.js'
import { CONNECTOR_SCENES } from './connectors/connector-scenes.js'
import { GROUP_SCENES } from './group-scenes.js'
import { startRedis } from './redis-system.js'
import { ROWS, type PipelineRow } from './rows.js'
import { playSides, VARIED, type Servers, type SidesOptions } from './sides.js'
import type { Figures } from './trials.js'

const SCENES = [...GROUP_SCENES, ...CONNECTOR_SCENES]
const COLUMNS = ['perSecond', 'changesPerSecond', 'entries', 'waiting', 'nodeUs', 'writerUs',
  'turnMs', 'ownTurnMs', 'p50Ms', 'p95Ms', 'p99Ms'] as const
/** Of the speed with one feed and one shape. */
const LEAST_WHEN_VARIED = 0.6

export interface PipelineOptions extends SidesOptions {
  /** A part of the names of the rows. */
  readonly only: string
  /** Is told the targets of each row when that ends: a full run takes twenty minutes. */
  readonly onRow?: (targets: readonly Target[]) => void
}

export interface PipelineReport {
  readonly suite: 'pipeline'
  readonly figures: ReadonlyArray<Figures & { readonly name: string }>
  readonly targets: readonly Target[]
  readonly pass: boolean
}

export async function runPipeline (options: PipelineOptions): Promise<PipelineReport> {
  const rows = ROWS.filter(({ name }) => name.includes(options.only))
  const scenes = SCENES.filter(({ name, isLong = false }) =>
    isLong ? name === options.only : name.includes(options.only)
  )
  if (rows.length + scenes.length === 0) {
    const names = [...ROWS, ...SCENES].map(({ name }) => name)
    throw new Error(`no row is named so; there are: ${names.join('; ')}`)
  }
  ensureServer('nats-server')
  const needsRedis = rows.some(({ peer }) => peer?.startsWith('redis')) ||
    scenes.some(it => it.needsRedis)
  const redis = needsRedis ? await startRedis(ensureServer('redis-server')) : undefined
  const folder = mkdtempSync(join(tmpdir(), 'millpond-bench-'))
  const nats = await startNatsServer({ config: `jetstream { store_dir: "${folder}" }` })
  try {
    const servers = { natsUrl: nats.url, redisPort: redis?.port ?? 0 }
    const all = []
    for (const row of rows) all.push(await measure(row, servers, options))
    for (const { play } of scenes) all.push(await play(nats.url, options.quick, servers.redisPort))
    const figures = all.flatMap(row => row.figures)
    const targets = options.quick ? [] : all.flatMap(row => row.targets)
    return { suite: 'pipeline', figures, targets, pass: targets.every(({ pass }) => pass) }
  } finally {
    redis?.stop()
    await nats.stop()
    rmSync(folder, { recursive: true })
  }
}

async function measure (row: PipelineRow, servers: Servers, options: PipelineOptions) {
  const played = await playSides(row, servers, options)
  const figures = [...played].map(([name, rounds]) => ({
    name: `${row.name}: ${name}`,
    ...summaryOf(rounds)
  }))
  const [plain = []] = played.values()
  const targets = [...played].slice(1).flatMap(([name, rounds]) => {
    const ratio = medianRatio(rounds.map(speedOf), plain.map(speedOf))
    if (VARIED.some(varied => varied.name === name)) {
      return [atLeast(`${row.name}: ${name} / plain`, ratio, LEAST_WHEN_VARIED)]
    }
    return row.times === undefined ? [] : [atLeast(`${row.name} / ${name}`, 1 / ratio, row.times)]
  })
  for (const column of COLUMNS) {
    const bound = row.most?.[column]
    if (bound === undefined) continue
    const values = figures.flatMap(side => side[column] ?? [])
    const value = column === 'turnMs' ? quantile(values, 1) : figures[0]?.[column] ?? NaN
    targets.push(atMost(`${row.name}: ${column}`, value, bound))
  }
  if (!options.quick) options.onRow?.(targets)
  return { figures, targets }
}

function speedOf ({ perSecond, p50Ms = NaN }: Figures): number {
  return perSecond ?? 1 / p50Ms
}

/** Of turns the longest counts. */
function summaryOf (rounds: readonly Figures[]): Figures {
  return Object.fromEntries(COLUMNS.flatMap(column => {
    const values = rounds.flatMap(round => round[column] ?? [])
    if (values.length === 0) return []
    return [[column, /turnMs$/i.test(column) ? Math.max(...values) : median(values)]]
  }))
}

export function pipelineTable ({ figures, targets }: PipelineReport): string {
  const rows = figures.map(row => [row.name, ...COLUMNS.map(column => short(row[column] ?? NaN))])
  return [table([['', ...COLUMNS], ...rows]), targetsTable(targets)].join('\n\n')
}
