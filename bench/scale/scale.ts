/**
 * The benchmark of one large node, with its records in memory or on disk. The node and the NATS
 * server are processes of their own, and this process is the client. Linux only.
 */
import { mkdirSync, statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { resolve } from 'node:path'
import { messageOf } from '../../engine/base/thrown.js'
import { inPlace } from '../cluster.js'
import { atMost, short, table, targetsTable } from '../measure.js'
import { measureCold, RECORD_BYTES } from './cold.js'
import { measureMemory } from './memory.js'
import { COLUMNS, PartRun, type PartResults, type PartSetting } from './phases.js'

export interface ScaleOptions {
  readonly quick: boolean
  /** A part of the names of the parts. */
  readonly only: string
  readonly records?: number | undefined
  /** The budget of the part `cold`. */
  readonly memoryMib?: number | undefined
  /** The time limit for loading, for the full read and for the fetch. */
  readonly minutes?: number | undefined
  /** The folder for CPU profiles. */
  readonly profile?: string | undefined
}

export interface PartReport extends PartResults, Pick<PartSetting, 'records' | 'memoryMib'> {
  /** The size for which the targets are meant. */
  readonly fullRecords: number
  /** Why the part ended early. */
  error?: string
}

export interface ScaleReport {
  readonly suite: 'scale'
  readonly parts: Readonly<Record<string, PartReport>>
  readonly pass: boolean
}

interface Part {
  readonly measure: (run: PartRun) => Promise<void>
  readonly fullRecords: number
  /** The budget for `fullRecords`. Without one, the node has its default. */
  readonly fullMemoryMib?: number
  readonly stores: number
}

const PARTS: Readonly<Record<string, Part>> = {
  memory: { measure: measureMemory, fullRecords: 50_000_000, stores: 1 },
  cold: { measure: measureCold, fullRecords: 100_000_000, fullMemoryMib: 4096, stores: 2 }
}
const QUICK_RECORDS = 6000
const MIB = 2 ** 20
const DISK_BYTES_PER_RECORD = RECORD_BYTES * 1.5
/** As `versus` measures it after loading. */
const MEMORY_BYTES_PER_RECORD = 340
/** For the client, the NATS server, and the nodes without their records. */
const OTHER_MEMORY_BYTES = 1024 * MIB

/**
 * @param print is given the progress
 * @throws Error before anything runs, if an option is wrong or the machine is too small
 */
export async function runScale (
  options: ScaleOptions,
  print: (line: string) => void
): Promise<ScaleReport> {
  assertNumbers(options)
  const planned = Object.entries(PARTS).filter(([name]) => name.includes(options.only))
    .map(([name, part]) => ({ part, setting: { name, print, ...sizeOf(part, options) } }))
  if (planned.length === 0) throw new Error(`--only takes one of ${Object.keys(PARTS).join(', ')}`)
  for (const { part, setting } of planned) assertCapacity(part, setting)
  if (options.profile !== undefined) mkdirSync(options.profile, { recursive: true })
  const parts: Record<string, PartReport> = {}
  for (const { part, setting } of planned) parts[setting.name] = await runPart(part, setting)
  const pass = Object.values(parts).every(({ error, phases, targets }) =>
    error === undefined && phases.every(({ wrongRecords }) => wrongRecords === 0) &&
    (options.quick || targets.every(target => target.pass))
  )
  return { suite: 'scale', parts, pass }
}

function assertNumbers ({ records = 1, memoryMib = 1, minutes = 1 }: ScaleOptions): void {
  if (!Number.isSafeInteger(records) || records < 1) {
    throw new Error('--records takes a whole number above 0')
  }
  for (const [flag, value] of [['--memory-mib', memoryMib], ['--minutes', minutes]] as const) {
    if (!Number.isFinite(value) || value <= 0) throw new Error(`${flag} takes a number above 0`)
  }
}

function sizeOf ({ fullRecords, fullMemoryMib }: Part, options: ScaleOptions) {
  const { quick, records = quick ? QUICK_RECORDS : fullRecords, profile } = options
  return {
    records,
    memoryMib: fullMemoryMib === undefined
      ? undefined
      : options.memoryMib ?? Math.ceil(fullMemoryMib * records / fullRecords),
    phaseMs: quick ? 200 : 10_000,
    limitMs: Math.ceil((options.minutes ?? 2 + records / 1_000_000) * 60_000),
    profile: profile === undefined ? undefined : resolve(profile)
  }
}

function assertCapacity ({ stores }: Part, { name, records, memoryMib }: PartSetting): void {
  const assertFree = (what: string, needed: number, free: number, advice: string): void => {
    if (free >= needed) return
    const [neededGib, freeGib] = [needed, free].map(bytes => (bytes / 1024 / MIB).toFixed(1))
    throw new Error(
      `the part ${name} needs ${neededGib} GiB of ${what} for ${records} records, but only ` +
        `${freeGib} GiB are free. Give fewer --records${advice}`
    )
  }
  const { bavail, bsize } = statfsSync(tmpdir())
  const diskBytes = stores * records * DISK_BYTES_PER_RECORD
  assertFree(`disk in ${tmpdir()}`, diskBytes, bavail * bsize, ', or set TMPDIR')
  const nodeBytes = Math.min(records * MEMORY_BYTES_PER_RECORD, (memoryMib ?? Infinity) * MIB)
  assertFree('memory', stores * nodeBytes + OTHER_MEMORY_BYTES, process.availableMemory(), '')
}

async function runPart ({ measure, fullRecords }: Part, setting: PartSetting): Promise<PartReport> {
  const { name, records, memoryMib, print } = setting
  const report: PartReport = {
    records,
    fullRecords,
    memoryMib,
    phases: [],
    figures: {},
    targets: []
  }
  print(titleOf(name, report))
  try {
    await inPlace(async place => measure(await PartRun.start(setting, report, place)))
  } catch (error) {
    report.error = messageOf(error)
    print(`[${name}] ended early: ${report.error}`)
  }
  const sum = (count: 'failedCalls' | 'wrongRecords'): number =>
    report.phases.reduce((total, phase) => total + phase[count], 0)
  report.targets.push(
    atMost('failed calls', sum('failedCalls'), 0),
    atMost('wrong records', sum('wrongRecords'), 0)
  )
  return report
}

function titleOf (name: string, { records, fullRecords, memoryMib }: PartReport): string {
  const budget = memoryMib === undefined ? 'the default budget' : `a budget of ${memoryMib} MiB`
  const caveat = records === fullRecords ? '' : ` (the targets are meant for ${short(fullRecords)})`
  return `${name}: ${short(records)} records of ${RECORD_BYTES} bytes${caveat}, ${budget}`
}

export function scaleTable ({ parts }: ScaleReport): string {
  return Object.entries(parts).flatMap(([name, part]) => [
    titleOf(name, part),
    table([
      ['', ...COLUMNS.map(([label]) => label)],
      ...part.phases.map(phase => [phase.name, ...COLUMNS.map(([, key]) => short(phase[key]))])
    ]),
    table(Object.entries(part.figures).map(([label, value]) => [label, short(value)])),
    targetsTable(part.targets),
    part.error === undefined ? '' : `ENDED EARLY: ${part.error}`
  ]).filter(text => text !== '').join('\n\n')
}
