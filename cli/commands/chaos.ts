/**
 * `millpond chaos`: starts a cluster of real processes on this machine, injects faults under load,
 * and checks every answer. Exit status 1 means that a guarantee was violated, and 2 that there is
 * no verdict.
 */
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { faultOf, singleFault, storm,
  type ChaosSettings } from '../../verification/chaos/scenarios-storm.js'
import { natsServerPath } from '../../verification/chaos/network-nats.js'
import { chartOf, pageOf, summaryOf, outcomeOf,
  reportText } from '../../verification/chaos/report-output.js'
import { runScenario, type ScenarioContext, type Scenario,
  type Verdict } from '../../verification/chaos/runner.js'
import { scenarioOf, SCENARIOS } from '../../verification/chaos/scenarios.js'
import { DEFAULT_STORM_NODES,
  DEFAULT_STORM_RATE } from '../../verification/chaos/scenarios-storm-size.js'
import { RunScope } from '../../verification/chaos/scope.js'
import { prepareReportFolder } from '../../verification/chaos/report-recording.js'
import { messageOf } from '../../engine/base/thrown.js'
import { defaultSettings } from '../../node/config.js'
import { CommandError, EXIT } from '../failure.js'
import { writeNdjson, writeText } from '../output.js'
import { onInterrupt } from '../terminal.js'
import { startProgress, type Progress } from '../progress.js'

const STATUS = {
  held: EXIT.ok,
  BROKEN: EXIT.no,
  'NOT TRIED': EXIT.unusable,
  'NO VERDICT': EXIT.unusable
} as const
const DEFAULT_MINUTES = 5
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
  // Report an unusable folder now instead of after a run of half an hour.
  if (flags.report !== undefined) {
    await clearReports(flags.report).catch((error: unknown) => {
      const text = `--report ${JSON.stringify(flags.report)}: ${messageOf(error)}`
      throw new CommandError(EXIT.unusable, `${text}; give another folder`, error)
    })
  }
  const interrupt = onInterrupt()
  process.on('SIGHUP', onHangUp) // not `once`: a second SIGHUP would interrupt the cleanup
  try {
    const seed = flags.seed ?? Math.floor(Math.random() * 2 ** 32)
    const verdict = await runAndReport(scenario, seed, interrupt.signal, flags)
    return STATUS[outcomeOf(verdict)]
  } catch (error) {
    if (error instanceof CommandError) throw error
    const why = interrupt.signal.aborted ? '' : `: ${messageOf(error)}`
    throw new CommandError(EXIT.unusable, `the run ended without a verdict${why}`, error)
  } finally {
    process.off('SIGHUP', onHangUp)
    interrupt.end()
  }
}

/** This run may end without a verdict, and an earlier report would then be mistaken for its own. */
async function clearReports (folder: string): Promise<void> {
  await prepareReportFolder(folder)
  for (const kind of REPORT_KINDS) await rm(join(folder, `report.${kind}`), { force: true })
}

function scenarioFor (flags: ChaosFlags): Scenario {
  const { scenario: name = 'storm', minutes = DEFAULT_MINUTES, rate = DEFAULT_STORM_RATE } = flags
  if (name === 'storm') return storm(minutes, settingsOf({ ...flags, rate }))
  const fault = faultOf(name)
  const scenario = fault === undefined ? scenarioOf(name) : singleFault(fault, settingsOf(flags))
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
  const { nodes = DEFAULT_STORM_NODES, rate, replicas, shards, groups, durability, memoryMib } =
    flags
  if (replicas !== undefined && replicas > nodes) {
    throw new CommandError(
      EXIT.unusable,
      `--replicas ${replicas}: there are ${nodes} nodes; give fewer replicas, or more --nodes`
    )
  }
  if (groups !== undefined && groups > (shards ?? defaultSettings.shards)) {
    throw new CommandError(EXIT.unusable, `--groups ${groups}: give at least as many --shards`)
  }
  return { nodes, ratePerSecond: rate, replicas, shards, groups, durability, memoryMib }
}

/**
 * Handles a closed terminal. Exiting runs the handlers that unmount disks; dying of the signal
 * would not.
 */
function onHangUp (): never {
  process.exit(EXIT.unusable)
}

/**
 * Shows the number of calls while faults are injected. Only a storm has a known duration, and its
 * last fault may end after 100 %.
 */
function withProgress (
  scenario: Scenario,
  { minutes = DEFAULT_MINUTES }: ChaosFlags
): { readonly scenario: Scenario, readonly progress: Pick<Progress, 'say' | 'stop'> } {
  let shown: Progress | undefined
  const run = async (context: ScenarioContext): Promise<void> => {
    const [before, sinceMs] = [context.truth.calls, performance.now()]
    shown = startProgress({
      label: 'calls',
      stream: process.stderr,
      count: () => context.truth.calls - before,
      share: () =>
        scenario.name === 'storm' ? (performance.now() - sinceMs) / (minutes * 60_000) : undefined
    })
    await scenario.run(context).finally(() => shown?.stop())
  }
  const say = (line: string): void =>
    shown ? shown.say(line) : void process.stderr.write(`${line}\n`)
  return { scenario: { ...scenario, run }, progress: { say, stop: () => shown?.stop() } }
}

async function runAndReport (
  scenario: Scenario,
  seed: number,
  signal: AbortSignal,
  flags: ChaosFlags
): Promise<Verdict> {
  const shown = withProgress(scenario, flags)
  const scope = new RunScope(line => shown.progress.say(line), signal)
  scope.log(`${scenario.name}, seed ${seed}: ${scenario.shows}`)
  try {
    const verdict = await runScenario(scope, shown.scenario, seed, flags.report)
      .finally(() => shown.progress.stop())
    await writeReport(verdict, flags).catch((error: unknown) => {
      const status = outcomeOf(verdict) === 'BROKEN' ? EXIT.no : EXIT.unusable
      throw new CommandError(status, `the report is not complete: ${messageOf(error)}`, error)
    })
    return verdict
  } finally {
    // The verdict has been printed, and stands even if the cleanup fails.
    await scope.end().catch((error: unknown) =>
      scope.log(`some processes could not be stopped: ${messageOf(error)}`)
    )
  }
}

async function writeReport (
  verdict: Verdict,
  { report, json, ...flags }: ChaosFlags
): Promise<void> {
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
