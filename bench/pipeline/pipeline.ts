/**
 * The whole way, from a writer's process through a node to a consumer's process, beside JetStream
 * KV and Redis. The sides of a row take turns, round by round; figures are medians.
 */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { startNatsServer } from '../../chaos/network/nats-server.js'
import { takeTurns } from '../engine/engine-rounds.js'
import { atLeast, atMost, median, medianRatio, short, table, targetsTable,
  type Target } from '../measure.js'
import { startRedis } from './redis-system.js'
import { Rig } from './rig.js'
import { ROWS, type PipelineRow } from './rows.js'
import type { Place } from './system.js'
import type { Figures } from './trials.js'

const ENSURE_SERVER = fileURLToPath(new URL('../../scripts/ensure-server.mjs', import.meta.url))
const COLUMNS = ['perSecond', 'changesPerSecond', 'entries', 'waiting', 'nodeUs', 'writerUs',
  'turnMs', 'ownTurnMs', 'p50Ms', 'p95Ms', 'p99Ms'] as const
const VARIED = [{ name: '2 feeds', feeds: 2 }, { name: '50 shapes', shapes: 50 }]
/** Of the speed with one feed and one shape. */
const LEAST_WHEN_VARIED = 0.6
const QUICK_SHARE = 1 / 50

export interface PipelineOptions {
  /** One small round, held against nothing. */
  readonly quick: boolean
  /** A part of the names of the rows. */
  readonly only: string
  /** Whether 2 feeds and 50 shapes are left out. */
  readonly plain: boolean
}

export interface PipelineReport {
  readonly suite: 'pipeline'
  readonly figures: ReadonlyArray<Figures & { readonly name: string }>
  readonly targets: readonly Target[]
  readonly pass: boolean
}

type Servers = Pick<Place, 'natsUrl' | 'redisPort'>

export async function runPipeline (options: PipelineOptions): Promise<PipelineReport> {
  const rows = ROWS.filter(({ name }) => name.includes(options.only))
  if (rows.length === 0) {
    throw new Error(`no row is named so; there are: ${ROWS.map(({ name }) => name).join('; ')}`)
  }
  ensureServer('nats-server')
  const needsRedis = rows.some(({ peer }) => peer?.startsWith('redis'))
  const redis = needsRedis ? await startRedis(ensureServer('redis-server')) : undefined
  const folder = mkdtempSync(join(tmpdir(), 'millpond-bench-'))
  const nats = await startNatsServer({ config: `jetstream { store_dir: "${folder}" }` })
  try {
    const servers = { natsUrl: nats.url, redisPort: redis?.port ?? 0 }
    const all = []
    for (const row of rows) all.push(await measure(row, servers, options))
    const figures = all.flatMap(row => row.figures)
    const targets = options.quick ? [] : all.flatMap(row => row.targets)
    return { suite: 'pipeline', figures, targets, pass: targets.every(({ pass }) => pass) }
  } finally {
    redis?.stop()
    await nats.stop()
    rmSync(folder, { recursive: true })
  }
}

/** @returns its path. @throws Error that says in one line what is missing */
function ensureServer (name: string): string {
  const done = spawnSync(process.execPath, [ENSURE_SERVER, name], { encoding: 'utf8' })
  const lastLine = (text: string): string => text.trim().split('\n').at(-1) ?? ''
  if (done.status !== 0) throw new Error(lastLine(done.stderr))
  return lastLine(done.stdout)
}

function sidesOf (row: PipelineRow, servers: Servers, { quick, plain }: PipelineOptions) {
  const { trial, puts = 100_000, live = puts, replicas = 1, isLocal = false, peer } = row
  const share = quick ? QUICK_SHARE : 1
  const load = { puts: puts * share, live: live * share, feeds: 1, shapes: 1 }
  const own = [{ name: 'plain' }, ...plain ? [] : VARIED].map(({ name, ...varied }) => ({
    name,
    trial,
    load: { ...load, ...varied },
    rig: new Rig({ ...servers, system: 'millpond', replicas }, isLocal)
  }))
  if (peer === undefined) return own
  const rig = new Rig({ ...servers, system: peer, replicas: 1 }, false)
  const name = peer === 'millpond' ? 'puts of a client' : peer
  return [...own, { name, trial: row.peerTrial ?? trial, load, rig }]
}

async function measure (row: PipelineRow, servers: Servers, options: PipelineOptions) {
  const sides = sidesOf(row, servers, options).map(side => ({
    ...side,
    fill: () => side.rig.writer.ask('prepare', side.load),
    stop: () => side.rig.stop()
  }))
  const { warmUpRounds = 2 } = row
  const turns = options.quick ? { warmUpRounds: 0, rounds: 1 } : { warmUpRounds, rounds: 5 }
  const played = await takeTurns(
    sides,
    turns,
    ({ rig, trial, load }) => rig.round(() => trial(rig, load))
  )
  const figures = [...played].map(([{ name }, rounds]) => ({
    name: `${row.name}: ${name}`,
    ...summaryOf(rounds)
  }))
  const [plain = []] = played.values()
  const targets = [...played].slice(1).flatMap(([{ name }, rounds]) => {
    const ratio = medianRatio(rounds.map(speedOf), plain.map(speedOf))
    if (VARIED.some(varied => varied.name === name)) {
      return [atLeast(`${row.name}: ${name} / plain`, ratio, LEAST_WHEN_VARIED)]
    }
    return row.times === undefined ? [] : [atLeast(`${row.name} / ${name}`, 1 / ratio, row.times)]
  })
  for (const column of COLUMNS) {
    const bound = row.most?.[column]
    if (bound === undefined) continue
    targets.push(atMost(`${row.name}: ${column}`, figures[0]?.[column] ?? NaN, bound))
  }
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
