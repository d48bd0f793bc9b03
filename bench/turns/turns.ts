/**
 * The longest turns of a node's event loop, during which no timer and no message is served: under
 * awaited writes and reads that never wait for anything outside, and while a store is loaded.
 * Beside it runs a control process that does nothing: how long that one is kept from running is the
 * machine's doing. Of each turn its own time is told apart, without the collector and without the
 * time in which other processes had the processor.
 */
import { fork, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { NODE_FLAGS } from '../engine/engine-rounds.js'
import { atMost, short, table, type Target } from '../measure.js'
import { collectorWorkOf, ownMsOf, readTrace, traceFlags } from './collector-trace.js'
import { lengthMs, type Turn } from './turn-meter.js'
import type { Measured, TurnsRole } from './turns-process.js'

const RECORDS = 200_000
const QUICK_RECORDS = 2_000
const MOST_MS = 50

export interface TurnRow {
  readonly work: string
  readonly wholeMs: number
  /** The longest without the collector, and without the time in which others had the processor. */
  readonly ownMs: number
  /** How long the event loop slept in that turn. It is not taken off. */
  readonly asleepMs: number
  readonly items: number
  readonly itemsPerSecond: number
  /** The longest that the control process was kept from running meanwhile. */
  readonly controlMs: number
}

export interface TurnsReport {
  readonly suite: 'turns'
  readonly node: string
  readonly quick: boolean
  readonly records: number
  readonly rows: readonly TurnRow[]
  readonly targets: readonly Target[]
  readonly pass: boolean
}

export async function runTurns (
  quick: boolean,
  records = quick ? QUICK_RECORDS : RECORDS
): Promise<TurnsReport> {
  const dir = await mkdtemp(join(tmpdir(), 'millpond-turns-'))
  const control = start('control', dir, records, [])
  const rows: TurnRow[] = []
  try {
    await once(control, 'message')
    for (const role of ['use', 'load'] as const) {
      rows.push(...await rowsOf(role, dir, records, control))
    }
  } finally {
    control.kill()
    await rm(dir, { recursive: true, force: true })
  }
  const targets = quick ?
    [] :
    rows.map(({ work, ownMs }) => atMost(`longest turn, ${work}, ms`, ownMs, MOST_MS))
  const pass = targets.every(target => target.pass)
  return { suite: 'turns', node: process.version, quick, records, rows, targets, pass }
}

function start (role: TurnsRole, dir: string, records: number, flags: string[]): ChildProcess {
  return fork(
    fileURLToPath(import.meta.url.replace('turns.', 'turns-process.')),
    [role, join(dir, 'data'), String(records)],
    { execArgv: [...NODE_FLAGS, ...flags, ...process.execArgv] }
  )
}

/** @throws Error when the measured process fails */
async function rowsOf (
  role: TurnsRole,
  dir: string,
  records: number,
  control: ChildProcess
): Promise<TurnRow[]> {
  const traceDir = join(dir, role)
  await mkdir(traceDir)
  const told: Measured[] = []
  const node = start(role, dir, records, traceFlags(traceDir))
  node.on('message', (measured: Measured) => told.push(measured))
  const [status] = await once(node, 'close') as [number | null]
  if (status !== 0) throw new Error(`the measured process ended with status ${status}`)
  const collector = collectorWorkOf(await readTrace(traceDir))
  const rows: TurnRow[] = []
  for (const { work, stretch, items, turns } of told) {
    control.send(stretch)
    const [pauses] = await once(control, 'message') as [Turn[]]
    const [longest] = turns.map(turn => ({ ...turn, ownMs: ownMsOf(turn, collector) }))
      .sort((a, b) => b.ownMs - a.ownMs)
    rows.push({
      work,
      items,
      itemsPerSecond: items * 1000 / lengthMs(stretch),
      wholeMs: Math.max(0, ...turns.map(lengthMs)),
      ownMs: longest?.ownMs ?? 0,
      asleepMs: longest?.asleepMs ?? 0,
      controlMs: Math.max(0, ...pauses.map(lengthMs))
    })
  }
  return rows
}

export function turnsTable ({ node, records, rows }: TurnsReport): string {
  return [
    `Longest turns of the event loop, Node ${node}: ${short(records)} records, milliseconds`,
    table([
      ['', 'longest', 'own', 'asleep', 'control', 'per second'],
      ...rows.map(({ work, wholeMs, ownMs, asleepMs, controlMs, itemsPerSecond }) => [
        work,
        ...[wholeMs, ownMs, asleepMs, controlMs, itemsPerSecond].map(figure => short(figure))
      ])
    ])
  ].join('\n')
}
