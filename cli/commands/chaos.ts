/**
 * `millpond chaos`: starts a cluster of real processes on this machine, does faults to it under a
 * load, and judges every answer. Exit status 1 says that a promise was broken, and 2 that there is
 * no verdict.
 */
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { faultOf } from '../../chaos/faults/faults.js'
import { natsServerPath } from '../../chaos/network/nats-server.js'
import { chartOf } from '../../chaos/report/chart.js'
import { pageOf } from '../../chaos/report/page.js'
import { summaryOf } from '../../chaos/report/summary.js'
import { outcomeOf, reportText } from '../../chaos/report/text.js'
import { judge, type Arena, type Scenario, type Verdict } from '../../chaos/scenario.js'
import { scenarioOf, SCENARIOS } from '../../chaos/scenarios/scenarios.js'
import { alone, storm, type ChaosSettings } from '../../chaos/scenarios/storm.js'
import { USUAL_NODES, USUAL_RATE } from '../../chaos/scenarios/storm-size.js'
import { RunScope } from '../../chaos/scope.js'
import { makeRoomIn } from '../../chaos/report/evidence.js'
import { messageOf } from '../../engine/base/thrown.js'
import { usualSettings } from '../../node/config.js'
import { CommandError, EXIT } from '../failure.js'
import { writeNdjson, writeText } from '../output.js'
import { onInterrupt } from '../signals.js'
import { startProgress, type Progress } from '../terminal/progress.js'

const STATUS = {
  held: EXIT.ok,
  BROKEN: EXIT.no,
  'NOT TRIED': EXIT.unusable,
  'NO VERDICT': EXIT.unusable
} as const
const USUAL_MINUTES = 5
const REPORT_KINDS = ['json', 'txt', 'html', 'svg'] as const
const STORM_FLAGS = ['minutes', 'nodes', 'rate', 'replicas', 'shards', 'groups', 'durability',
  'memoryMib'] as const

export interface ChaosFlags {
  readonly minutes?: number
  readonly nodes?: number
  readonly rate?: number
  readonly replicas?: number
  readonly shards?: number
  readonly groups?: number
  readonly durability?: 'sync' | 'async'
  readonly memoryMib?: number
  readonly seed?: number
  readonly scenario?: string
  readonly report?: string
  readonly json?: boolean
  readonly list?: boolean
  readonly secure?: boolean
}

export async function runChaos (flags: ChaosFlags): Promise<number> {
  if (flags.list === true) {
    await writeNdjson(SCENARIOS.map(({ name, shows }) => ({ name, shows })))
    return EXIT.ok
  }
  const scenario = { ...scenarioFor(flags), isSecure: flags.secure === true }
  try {
    natsServerPath()
  } catch (error) {
    throw new CommandError(EXIT.unusable, (error as Error).message, error)
  }
  // A folder that cannot be made is told of now, and not after half an hour.
  if (flags.report !== undefined) {
    await clearReports(flags.report).catch((error: unknown) => {
      const text = `--report ${JSON.stringify(flags.report)}: ${messageOf(error)}`
      throw new CommandError(EXIT.unusable, `${text}; give another folder`, error)
    })
  }
  const interrupt = onInterrupt()
  process.on('SIGHUP', hungUp) // a terminal sends several: the second would end the cleaning up
  try {
    const seed = flags.seed ?? Math.floor(Math.random() * 2 ** 32)
    const verdict = await judgeAndReport(scenario, seed, interrupt.signal, flags)
    return STATUS[outcomeOf(verdict)]
  } catch (error) {
    if (error instanceof CommandError) throw error
    const why = interrupt.signal.aborted ? '' : `: ${messageOf(error)}`
    throw new CommandError(EXIT.unusable, `the run ended without a verdict${why}`, error)
  } finally {
    process.off('SIGHUP', hungUp)
    interrupt.end()
  }
}

/** This run may end without a verdict, and that of an earlier one would pass for it. */
async function clearReports (folder: string): Promise<void> {
  await makeRoomIn(folder)
  for (const kind of REPORT_KINDS) await rm(join(folder, `report.${kind}`), { force: true })
}

function scenarioFor (flags: ChaosFlags): Scenario {
  const { scenario: name = 'storm', minutes = USUAL_MINUTES, rate = USUAL_RATE } = flags
  if (name === 'storm') return storm(minutes, settingsOf({ ...flags, rate }))
  const fault = faultOf(name)
  const scenario = fault === undefined ? scenarioOf(name) : alone(fault, settingsOf(flags))
  const [fixed, own] = fault === undefined
    ? [STORM_FLAGS, 'duration, cluster and load']
    : [['minutes'] as const, 'duration']
  const given = fixed.filter(flag => flags[flag] !== undefined).map(flag =>
    `--${flag.replace('Mib', '-mib')}`
  )
  if (given.length === 0) return scenario
  throw new CommandError(
    EXIT.unusable,
    `--scenario ${JSON.stringify(name)} has its own ${own}; leave out ${given.join(', ')}`
  )
}

function settingsOf (flags: ChaosFlags): ChaosSettings {
  const { nodes = USUAL_NODES, rate, replicas, shards, groups, durability, memoryMib } = flags
  if (replicas !== undefined && replicas > nodes) {
    throw new CommandError(
      EXIT.unusable,
      `--replicas ${replicas}: there are ${nodes} nodes; give fewer replicas, or more --nodes`
    )
  }
  if (groups !== undefined && groups > (shards ?? usualSettings.shards)) {
    throw new CommandError(EXIT.unusable, `--groups ${groups}: give at least as many --shards`)
  }
  return { nodes, ratePerSecond: rate, replicas, shards, groups, durability, memoryMib }
}

/** The terminal was closed: whatever is mounted ends with the process, not with the signal. */
function hungUp (): never {
  process.exit(EXIT.unusable)
}

/**
 * Shows the calls while the faults go on. Only a storm knows how long that is; its last fault may
 * end after 100 %.
 */
function withProgress (
  scenario: Scenario,
  { minutes = USUAL_MINUTES }: ChaosFlags
): { readonly scenario: Scenario, readonly progress: Pick<Progress, 'say' | 'stop'> } {
  let shown: Progress | undefined
  const run = async (arena: Arena): Promise<void> => {
    const [before, sinceMs] = [arena.truth.calls, performance.now()]
    shown = startProgress({
      label: 'calls',
      stream: process.stderr,
      count: () => arena.truth.calls - before,
      share: () =>
        scenario.name === 'storm' ? (performance.now() - sinceMs) / (minutes * 60_000) : undefined
    })
    await scenario.run(arena).finally(() => shown?.stop())
  }
  const say = (line: string): void =>
    shown ? shown.say(line) : void process.stderr.write(`${line}\n`)
  return { scenario: { ...scenario, run }, progress: { say, stop: () => shown?.stop() } }
}

async function judgeAndReport (
  scenario: Scenario,
  seed: number,
  signal: AbortSignal,
  flags: ChaosFlags
): Promise<Verdict> {
  const shown = withProgress(scenario, flags)
  const scope = new RunScope(line => shown.progress.say(line), signal)
  scope.log(`${scenario.name}, seed ${seed}: ${scenario.shows}`)
  try {
    const verdict = await judge(scope, shown.scenario, seed, flags.report)
      .finally(() => shown.progress.stop())
    await tell(verdict, flags).catch((error: unknown) => {
      const status = outcomeOf(verdict) === 'BROKEN' ? EXIT.no : EXIT.unusable
      throw new CommandError(status, `the report is not complete: ${messageOf(error)}`, error)
    })
    return verdict
  } finally {
    // The verdict counts, and has been told, whatever is left behind.
    await scope.end().catch((error: unknown) =>
      scope.log(`some processes could not be stopped: ${messageOf(error)}`)
    )
  }
}

async function tell (verdict: Verdict, { report, json, ...flags }: ChaosFlags): Promise<void> {
  const summary = { outcome: outcomeOf(verdict), flags, ...summaryOf(verdict) }
  const text = reportText(summary)
  try {
    if (report !== undefined) {
      const contents = {
        json: JSON.stringify({ ...summary, samples: verdict.samples }),
        txt: text,
        html: pageOf([verdict]),
        svg: chartOf(verdict)
      }
      for (const kind of REPORT_KINDS) {
        await writeFile(join(report, `report.${kind}`), contents[kind])
      }
    }
  } finally {
    if (json === true) await writeNdjson([summary])
    else await writeText(text)
  }
}
