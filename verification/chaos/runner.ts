/**
 * Runs a scenario: injects its faults under load, and checks the outcome. One seed determines all
 * random choices.
 *
 *   cluster -> settled -> load begins -> faults come and go -> load ends -> settled -> verdict
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../engine/base/thrown.js'
import { unlessAborted } from '../../engine/async/call.js'
import { DEFAULT_CONCERN, type WriteConcern } from '../../replication/deltas/write-concern.js'
import { SimRandom } from '../sim/random.js'
import { waitFor } from '../testing/support.js'
import { type FaultSpan, type NotedFault, problemsOf, withExcerpt,
  type Problem } from './findings.js'
import { type ClusterOptions, Cluster } from './cluster.js'
import { type TimedStart, peakMebibytes } from './cluster-nodes.js'
import { HarnessError, watchFreeSpace, type Scope } from './scope.js'
import { RunProgress, Evidence, alertsIn, Timeline, type LoadSample } from './report-recording.js'
import { LoadGenerator, PacedGroups, type GroupStats, SharedGroup } from './load-generator.js'
import type { LoadGeneratorVerdict } from './load-process.js'
import type { ComparedPairs } from '../sim/oracle-encodings.js'
import { Load } from './load.js'
import { IsolationCheck, OTHER_CACHES } from './oracle-final-checks.js'
import type { LoadOracle } from './oracle.js'

/** The cluster, and the tools with which a scenario injects its faults. */
export interface ScenarioContext {
  readonly cluster: Cluster
  readonly scope: Scope
  readonly chance: SimRandom
  readonly truth: LoadOracle
  readonly crew: Pick<LoadGenerator, 'kill' | 'begin'>
  readonly members: Pick<SharedGroup, 'kill' | 'begin' | 'shareEvenly'>
  /** @throws AbortError if the run is interrupted */
  readonly sleep: (ms: number) => Promise<void>
  /**
   * Like waitFor.
   * @throws AbortError if the run is interrupted
   */
  readonly until: typeof waitFor
  /** Pauses the load until `work` has settled. */
  readonly pauseLoadFor: <T>(work: Promise<T>) => Promise<T>
  /** Prints a progress line for the user. */
  readonly tell: (what: string) => void
  /**
   * Records a violation unless `holds` is true. `what` describes the expectation, and `check`
   * defaults to 'always'.
   */
  readonly expect: (holds: boolean, what: string, check?: Problem['check']) => void
}

export interface Scenario extends ClusterOptions {
  /** In lower case, with dashes. */
  readonly name: string
  /** The guarantee that it tests, as a sentence. */
  readonly shows: string
  /** The write concern of the in-process writers. The load generator always uses the default. */
  readonly ack?: WriteConcern
  /**
   * The number of load generator processes. They write thousands of records a second, beside the
   * in-process writers, whose answers are checked at once. Default: none.
   */
  readonly crew?: number
  /** Writes per second of their firehoses together, at most. Default 1000. */
  readonly ratePerSecond?: number
  /**
   * The number of processes that share one consumer group. They replace the paced groups and the
   * other caches. The load generator may then be killed, and runs no firehoses. Default: none.
   */
  readonly members?: number
  /** No call may be refused. If `ack` is 'all', writers also read back what they wrote. */
  readonly refusesNothing?: boolean
  readonly run: (context: ScenarioContext) => Promise<void>
}

export interface Verdict {
  readonly scenario: string
  readonly shows: string
  readonly seed: number
  readonly problems: readonly Problem[]
  /** Reasons why a run without violations would still prove nothing. */
  readonly doubts: readonly string[]
  readonly calls: number
  /** Reads of changing records that were checked for staleness (SPEC R27). */
  readonly judgedReads: number
  /** Reads that checked that a record had not expired early (SPEC E23). */
  readonly judgedExpiries: number
  /** How often calls failed, by code. */
  readonly errors: Readonly<Record<string, number>>
  readonly faults: readonly NotedFault[]
  readonly spans: readonly FaultSpan[]
  /** Kinds of faults that were skipped, because this machine or cluster does not support them. */
  readonly impossible: readonly string[]
  /** Kinds of faults for which there was no time. */
  readonly notReached: readonly string[]
  /** When the writing ended. Later samples do not count towards rates. */
  readonly writtenMs: number
  /** The time from the last call until all replicas were identical, or null if they never were. */
  readonly settledMs: number | null
  /** The same time for each pause of the load between two faults. */
  readonly rests: readonly number[]
  /** The node starts that were part of faults. */
  readonly starts: readonly TimedStart[]
  /** The final number of records. */
  readonly records: number
  /** Pairs of replicas of a shard in the end, and those whose encodings were compared. */
  readonly pairs: Readonly<ComparedPairs>
  /** Committed cursors that were compared with their positions after an earlier fault. */
  readonly comparedCursors: number
  /** Nodes that ended before others had all of their placement groups (SPEC R23). */
  readonly lateHandOvers: number
  readonly samples: readonly LoadSample[]
  readonly groups: readonly GroupStats[]
  readonly crew: ReadonlyArray<Omit<LoadGeneratorVerdict, 'problems'>>
}

/** Records per second that consumer groups read beside a load generator: both fall behind. */
const GROUP_RATES = [1000, 200]
/** The length of a chapter, which bounds how much history is in memory. */
const CHAPTER_MS = 90_000
/**
 * With fewer successful calls the cluster was down nearly all the time, and the run proves nothing.
 */
const MIN_CALLS = 500
/** Error codes that a slow machine can cause. None of them means that a write was refused. */
export const LATE_CODES: readonly string[] = ['TIMEOUT', 'OUTCOME_UNKNOWN', 'WRITE_CONCERN']
/** Codes of refused calls that a fault may cause. Any other code is a violation. */
const REFUSAL_CODES: readonly string[] = ['UNAVAILABLE', 'STORE', 'TOO_BUSY']
/** Replicas must be identical this soon after the last call, which is ample over loopback. */
const MAX_SETTLING_MS = 10_000
/** The history is on disk, so no process of the suite should need more memory than this. */
const MAX_SUITE_MEBIBYTES = 1024

/** Checking half an hour of history takes a few minutes. */
const MAX_CHECK_MS = 15 * 60_000

/**
 * @param keepIn a folder for the log of the run, and after a violation also for its history and
 *   stores
 * @throws HarnessError, AbortError if the run is interrupted, or whatever keeps the cluster from
 *   starting or settling
 */
export async function runScenario (
  scope: Scope,
  scenario: Scenario,
  seed: number,
  keepIn?: string
): Promise<Verdict> {
  const { signal } = scope
  const { name, shows, ack = DEFAULT_CONCERN, refusesNothing = false, run } = scenario
  const { crew: writers = 0, members: sharers = 0 } = scenario
  const isPaced = writers > 0 && sharers === 0
  const chance = new SimRandom(seed)
  const assertFreeSpace = watchFreeSpace(scope)
  const cluster = await Cluster.start(scope, scenario)
  const assertHarnessIsIntact = (): void => {
    cluster.nats.assertNoServerFailed()
    assertFreeSpace()
  }
  await unlessAborted(cluster.outlook.settled(), signal, 'no')
  const load = new Load(cluster, {
    ack,
    chance: chance.fork('load'),
    readsBack: refusesNothing && ack === 'all',
    isBesideLoadGenerator: writers > 0
  })
  const { truth } = load
  const evidence = new Evidence(cluster.folder, () => truth.nowMs)
  truth.log.onLine = line => evidence.noteCall(line)
  cluster.onFault = (what, step) => {
    truth.note(what, step)
    evidence.note('fault', what)
  }
  cluster.onLog = (who, text) => {
    for (const event of alertsIn(text)) truth.told(who, event)
    evidence.note(who, text)
  }
  const problems: Problem[] = []
  /** Records a check that throws or hangs as a violation, so that there is always a verdict. */
  const checked = async <T>(what: string, part: Promise<T>): Promise<T | undefined> => {
    try {
      return await Promise.race([unlessAborted(part, signal, 'no'), checkTimeout()])
    } catch (error) {
      if (signal?.aborted === true) throw error
      problems.push({ check: 'eventually', what: `${what} was aborted: ${messageOf(error)}` })
      return undefined
    }
  }
  const keep = async (): Promise<void> => {
    if (keepIn === undefined) return
    const disks = new Map(scenario.smallDisks?.map(node => [node, cluster.dataOf(node)]))
    await evidence.keep(keepIn, problems.length > 0, disks)
      .catch((error: unknown) => scope.log(`not all evidence was kept: ${messageOf(error)}`))
  }
  let writtenMs = Infinity
  let loadGeneratorVerdicts: readonly LoadGeneratorVerdict[] = []
  let groupFigures: readonly GroupStats[] = []
  let timeline: Timeline | undefined
  try {
    await unlessAborted(load.begin(), signal, 'no')
    const crew = await LoadGenerator.start(scope, {
      members: writers,
      mayBeKilled: sharers > 0,
      ...cluster.childConfig(),
      seed,
      beganMs: Date.now() - truth.nowMs,
      chapterMs: CHAPTER_MS,
      ratePerSecond: (scenario.ratePerSecond ?? 1000) / writers,
      onTally: tally => truth.take(tally)
    })
    const neighbour = isPaced
      ? await IsolationCheck.start(await cluster.startNeighbour(OTHER_CACHES), load.group)
      : undefined
    const members = new SharedGroup(scope, cluster, sharers)
    const groups = new PacedGroups(scope, {
      rates: isPaced ? GROUP_RATES : [],
      ...cluster.childConfig(),
      random: chance.fork('groups'),
      isPartitioned: () => truth.isPartitioned
    })
    timeline = new Timeline({ outlook: cluster.outlook, truth, behind: () => groups.behind })
    timeline.start()
    const progress = new RunProgress({
      truth,
      mistakes: () => [...problems.map(({ what }) => what), ...cluster.crashes, ...truth.wrong],
      print: line => scope.log(line)
    })
    const context: ScenarioContext = {
      cluster,
      scope,
      chance,
      truth,
      crew,
      members,
      sleep: async ms => {
        await sleep(ms, undefined, signal === undefined ? {} : { signal })
        assertHarnessIsIntact()
      },
      until: (holds, ...rest) =>
        waitFor(() => {
          signal?.throwIfAborted()
          return holds()
        }, ...rest),
      pauseLoadFor: work => crew.pauseLoadFor(load.pauseLoadFor(work)),
      tell: what => progress.tell(what),
      expect: (holds, what, check = 'always') => {
        if (!holds) {
          problems.push({ check, what: withSteps(`expected, but not true: ${what}`, truth) })
        }
      }
    }
    // Always wait for the scenario to end, or it could start nodes after the scope has ended.
    await run(context).catch((error: unknown) => {
      if (signal?.aborted === true || error instanceof HarnessError) throw error
      problems.push({ check: 'eventually', what: `the faults were aborted: ${messageOf(error)}` })
    })
    assertHarnessIsIntact()
    truth.note('all faults are over', 'mend')
    progress.tell('all faults are over; checking the history')
    writtenMs = truth.nowMs
    await checked('the load generator', crew.end())
    problems.push(...await checked('the load', load.verdict()) ?? [])
    loadGeneratorVerdicts = await checked('the load generator', crew.verdict()) ?? []
    problems.push(
      ...problemsOf('at the end', loadGeneratorVerdicts.flatMap(verdict => verdict.problems))
    )
    problems.push(...await checked('the consumer groups', groups.verdict(cluster.cache)) ?? [])
    problems.push(...await checked('the members', members.verdict(crew)) ?? [])
    groupFigures = [...groups.figures, ...members.figures]
    const crossed = await checked('the other caches', neighbour?.verdict() ?? Promise.resolve([]))
    assertHarnessIsIntact()
    problems.push(
      ...problemsOf('at the end', crossed ?? []),
      ...problemsOf('always', truth.wrong),
      ...problemsOf('always', cluster.crashes)
    )
  } catch (error) {
    problems.push(...problemsOf('always', [...cluster.crashes, ...truth.wrong]))
    const caveat = error instanceof HarnessError
      ? ', perhaps through a failure of this machine'
      : ''
    for (const { what } of problems) scope.log(`found until then${caveat}: ${what}`)
    await keep()
    throw error
  } finally {
    load.end()
    timeline?.end()
  }
  const { calls, judgedReads, failed, faults, spans, impossible, notReached } = truth
  const { settledMs = null, records } = load
  const peaksMebibytes = loadGeneratorVerdicts.map(verdict => verdict.peakMebibytes)
  const mostMebibytes = Math.max(peakMebibytes(), ...peaksMebibytes)
  const excused = refusesNothing ? LATE_CODES : [...LATE_CODES, ...REFUSAL_CODES]
  problems.push(...problemsOf('always', failed.unexcused(excused)))
  const found: ReadonlyArray<readonly [isWrong: boolean, problem: Problem]> = [
    [refusesNothing && truth.lateHandOvers > 0, {
      check: 'eventually',
      what: withSteps('a node stopped before it had handed over its data', truth)
    }],
    [settledMs !== null && settledMs > MAX_SETTLING_MS, {
      check: 'eventually',
      what: withSteps(`replicas were identical only ${settledMs} ms after the last call`, truth)
    }]
  ]
  const doubts = [
    calls - failed.total < MIN_CALLS && `only ${calls - failed.total} calls were done`,
    judgedReads === 0 && 'no read could be checked for staleness',
    truth.cursors.isBlind && 'no node reported a committed cursor',
    mostMebibytes > MAX_SUITE_MEBIBYTES && `a process of the suite took ${mostMebibytes} MiB`
  ].filter(doubt => doubt !== false)
  problems.push(...found.filter(([isWrong]) => isWrong).map(([, problem]) => problem))
  await keep()
  return {
    scenario: name,
    shows,
    seed,
    problems,
    doubts,
    calls,
    judgedReads,
    judgedExpiries: truth.judgedExpiries,
    errors: Object.fromEntries(failed.counts),
    faults,
    spans,
    impossible: [...impossible],
    notReached,
    writtenMs,
    settledMs,
    records,
    rests: truth.rests,
    starts: truth.starts,
    pairs: load.pairs,
    comparedCursors: truth.cursors.compared,
    lateHandOvers: truth.lateHandOvers,
    samples: timeline.samples,
    groups: groupFigures,
    crew: loadGeneratorVerdicts.map(({ problems: _, ...figures }) => figures)
  }
}

/**
 * Appends the steps of the last fault, and of earlier ones from which the cluster had not
 * recovered.
 */
function withSteps (mistake: string, { faults, troubledSinceMs }: LoadOracle): string {
  const steps = faults.filter(({ atMs }) => atMs >= troubledSinceMs)
  return withExcerpt(mistake, steps.map(({ atMs, what }) => `${atMs} ${what}`))
}

/** Rejects once a check has taken so long that it must be stuck. */
async function checkTimeout (): Promise<never> {
  await sleep(MAX_CHECK_MS, undefined, { ref: false })
  throw new Error(`no end after ${MAX_CHECK_MS / 60_000} minutes`)
}
