/**
 * Runs faults beside a load, and judges. A seed draws everything that is left to chance.
 *
 *   cluster -> settled -> load begins -> faults come and go -> load ends -> settled -> verdict
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../engine/base/thrown.js'
import { unlessAborted } from '../engine/calls/call.js'
import { DEFAULT_CONCERN, type WriteConcern } from '../replication/deltas/write-concern.js'
import { SimRandom } from '../sim/random.js'
import { waitFor } from '../testing/wait-for.js'
import type { FaultSpan, NotedFault } from './fault-step.js'
import type { ClusterOptions } from './cluster-options.js'
import { Cluster } from './machines/cluster.js'
import type { TimedStart } from './machines/starts.js'
import { peakMebibytes } from './machines/usage.js'
import { Mishap, watchRoom } from './mishap.js'
import { RunProgress } from './progress.js'
import type { Scope } from './scope.js'
import { Crew } from './crew/crew.js'
import type { CrewVerdict } from './crew/crew-process.js'
import type { ComparedPairs } from '../sim/judges/encodings.js'
import { Evidence, troublesIn } from './report/evidence.js'
import { Groups, type GroupFigures } from './groups/groups.js'
import { SharedGroup } from './groups/members.js'
import { Load } from './work/load.js'
import { Neighbour, OTHER_CACHES } from './work/neighbour.js'
import { problemsOf, withExcerpt, type Problem } from './work/problem.js'
import { Timeline, type LoadSample } from './report/timeline.js'
import type { Truth } from './work/truth.js'

/** The cluster and the tools that a scenario does its faults with. */
export interface Arena {
  readonly cluster: Cluster
  readonly scope: Scope
  readonly chance: SimRandom
  readonly truth: Truth
  readonly crew: Pick<Crew, 'kill' | 'begin'>
  readonly members: Pick<SharedGroup, 'kill' | 'begin' | 'shareEvenly'>
  /** @throws AbortError when the run is to end early */
  readonly sleep: (ms: number) => Promise<void>
  /** As waitFor. @throws AbortError when the run is to end early */
  readonly until: typeof waitFor
  /** The load rests until this work has ended. */
  readonly restFor: <T>(work: Promise<T>) => Promise<T>
  /** A line for the user who waits for the verdict. */
  readonly tell: (what: string) => void
  /** Something that has to be so, in words for the case that it is not. Default check: always. */
  readonly expect: (holds: boolean, what: string, check?: Problem['check']) => void
}

export interface Scenario extends ClusterOptions {
  /** In lower case, with dashes. */
  readonly name: string
  /** The promise that it puts to the test, as a sentence. */
  readonly shows: string
  /** Of the few writers, if the scenario is about one write concern. A crew uses the default. */
  readonly ack?: WriteConcern
  /**
   * Processes that write thousands of records a second, beside the few writers whose every answer
   * is judged at once. Default: none.
   */
  readonly crew?: number
  /** Writes per second of their firehoses together, at most. Default 1000. */
  readonly ratePerSecond?: number
  /**
   * Processes that share one consumer group beside a crew, in place of the paced groups and the
   * other caches. The crew may then be killed, and has no firehoses. Default: none.
   */
  readonly members?: number
  /** No call may be refused. Where `ack` is 'all', writers also read back what they wrote. */
  readonly refusesNothing?: boolean
  readonly run: (arena: Arena) => Promise<void>
}

export interface Verdict {
  readonly scenario: string
  readonly shows: string
  readonly seed: number
  readonly problems: readonly Problem[]
  /** Why a run without problems would not show that the promises hold, in words. */
  readonly doubts: readonly string[]
  readonly calls: number
  /** Records that were read while they changed, and could have been too old (SPEC R27). */
  readonly judgedReads: number
  /** Reads of records that expire, and could have ended early (SPEC E23). */
  readonly judgedExpiries: number
  /** How often calls failed, by code. */
  readonly errors: Readonly<Record<string, number>>
  readonly faults: readonly NotedFault[]
  readonly spans: readonly FaultSpan[]
  /** Kinds of faults that were left out: this machine or this cluster cannot do them. */
  readonly impossible: readonly string[]
  /** Kinds of faults for which there was no time. */
  readonly notReached: readonly string[]
  /** When the writing ended: what the samples show after that is no rate. */
  readonly writtenMs: number
  /**
   * How long it took after the last call until all replicas were the same; null where they never
   * were.
   */
  readonly settledMs: number | null
  /** The same time, for each rest of the load between two faults. */
  readonly rests: readonly number[]
  /** Of the nodes that faults have started. */
  readonly starts: readonly TimedStart[]
  /** All records that there were in the end. */
  readonly records: number
  /** Pairs of replicas of a shard in the end, and those whose encodings were compared. */
  readonly pairs: Readonly<ComparedPairs>
  /** Committed cursors that were held against what they were after an earlier fault. */
  readonly comparedCursors: number
  /** Nodes that ended before others had all of their placement groups (SPEC R23). */
  readonly lateHandOvers: number
  readonly samples: readonly LoadSample[]
  readonly groups: readonly GroupFigures[]
  readonly crew: ReadonlyArray<Omit<CrewVerdict, 'problems'>>
}

/** Records per second that consumer groups read beside a crew: both fall behind. */
const GROUP_RATES = [1000, 200]
/** So much of the history is in memory at a time. */
const CHAPTER_MS = 90_000
/** With fewer calls the cluster was away nearly all the time, and the verdict shows nothing. */
const LEAST_CALLS = 500
/** Codes of calls on a busy machine that is slow: none of them says that a write was refused. */
export const LATE: readonly string[] = ['TIMEOUT', 'OUTCOME_UNKNOWN', 'WRITE_CONCERN']
/** Codes of refused calls that a fault may cause. Any other code is a mistake. */
const REFUSED: readonly string[] = ['UNAVAILABLE', 'STORE', 'TOO_BUSY']
/** Replicas are the same so soon after the last call: over loopback all that lacks is there. */
const MOST_SETTLING_MS = 10_000
/** The history of a run lies on disk, so that its judges need no more than this. */
const MOST_JUDGE_MEBIBYTES = 1024

/** Half an hour of history is judged in a few minutes. */
const MOST_JUDGING_MS = 15 * 60_000

/**
 * @param keepIn a folder for the log of the run; and for its history and stores, after a mistake
 * @throws what keeps the cluster from starting or settling; Mishap; AbortError when the run ends
 *   early
 */
export async function judge (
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
  const assertRoom = watchRoom(scope)
  const cluster = await Cluster.start(scope, scenario)
  const assertNoMishap = (): void => {
    cluster.nats.assertAsOrdered()
    assertRoom()
  }
  await unlessAborted(cluster.outlook.settled(), signal, 'no')
  const load = new Load(cluster, {
    ack,
    chance: chance.fork('load'),
    readsBack: refusesNothing && ack === 'all',
    isBesideCrew: writers > 0
  })
  const { truth } = load
  const evidence = new Evidence(cluster.folder, () => truth.nowMs)
  truth.log.onLine = line => evidence.noteCall(line)
  cluster.onFault = (what, step) => {
    truth.note(what, step)
    evidence.note('fault', what)
  }
  cluster.onLog = (who, text) => {
    for (const event of troublesIn(text)) truth.told(who, event)
    evidence.note(who, text)
  }
  const problems: Problem[] = []
  /** Whatever breaks off is a mistake as well: there is a verdict in any case. */
  const judged = async <T>(what: string, part: Promise<T>): Promise<T | undefined> => {
    try {
      return await Promise.race([unlessAborted(part, signal, 'no'), endless()])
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
  let crewVerdicts: readonly CrewVerdict[] = []
  let groupFigures: readonly GroupFigures[] = []
  let timeline: Timeline | undefined
  try {
    await unlessAborted(load.begin(), signal, 'no')
    const crew = await Crew.start(scope, {
      members: writers,
      mayBeKilled: sharers > 0,
      ...cluster.crewOrders(),
      seed,
      beganMs: Date.now() - truth.nowMs,
      chapterMs: CHAPTER_MS,
      ratePerSecond: (scenario.ratePerSecond ?? 1000) / writers,
      onTally: tally => truth.take(tally)
    })
    const neighbour = isPaced
      ? await Neighbour.start(await cluster.startNeighbour(OTHER_CACHES), load.group)
      : undefined
    const members = new SharedGroup(scope, cluster, sharers)
    const groups = new Groups(scope, {
      rates: isPaced ? GROUP_RATES : [],
      ...cluster.crewOrders(),
      random: chance.fork('groups'),
      isApart: () => truth.isApart
    })
    timeline = new Timeline({ outlook: cluster.outlook, truth, behind: () => groups.behind })
    timeline.start()
    const progress = new RunProgress({
      truth,
      mistakes: () => [...problems.map(({ what }) => what), ...cluster.crashes, ...truth.wrong],
      print: line => scope.log(line)
    })
    const arena: Arena = {
      cluster,
      scope,
      chance,
      truth,
      crew,
      members,
      sleep: async ms => {
        await sleep(ms, undefined, signal === undefined ? {} : { signal })
        assertNoMishap()
      },
      until: (holds, ...rest) =>
        waitFor(() => {
          signal?.throwIfAborted()
          return holds()
        }, ...rest),
      restFor: work => crew.restFor(load.restFor(work)),
      tell: what => progress.tell(what),
      expect: (holds, what, check = 'always') => {
        if (!holds) {
          problems.push({ check, what: withSteps(`expected, but not true: ${what}`, truth) })
        }
      }
    }
    // To its end, or nodes would be started after the scope has ended.
    await run(arena).catch((error: unknown) => {
      if (signal?.aborted === true || error instanceof Mishap) throw error
      problems.push({ check: 'eventually', what: `the faults were aborted: ${messageOf(error)}` })
    })
    assertNoMishap()
    truth.note('all faults are over', 'mend')
    progress.tell('all faults are over; checking the history')
    writtenMs = truth.nowMs
    await judged('the load generator', crew.end())
    problems.push(...await judged('the load', load.verdict()) ?? [])
    crewVerdicts = await judged('the load generator', crew.verdict()) ?? []
    problems.push(...problemsOf('at the end', crewVerdicts.flatMap(verdict => verdict.problems)))
    problems.push(...await judged('the consumer groups', groups.verdict(cluster.cache)) ?? [])
    problems.push(...await judged('the members', members.verdict(crew)) ?? [])
    groupFigures = [...groups.figures, ...members.figures]
    const crossed = await judged('the other caches', neighbour?.verdict() ?? Promise.resolve([]))
    assertNoMishap()
    problems.push(
      ...problemsOf('at the end', crossed ?? []),
      ...problemsOf('always', truth.wrong),
      ...problemsOf('always', cluster.crashes)
    )
  } catch (error) {
    problems.push(...problemsOf('always', [...cluster.crashes, ...truth.wrong]))
    const caveat = error instanceof Mishap ? ', perhaps through a failure of this machine' : ''
    for (const { what } of problems) scope.log(`found until then${caveat}: ${what}`)
    await keep()
    throw error
  } finally {
    load.end()
    timeline?.end()
  }
  const { calls, judgedReads, failed, faults, spans, impossible, notReached } = truth
  const { settledMs = null, records } = load
  const peaksMebibytes = crewVerdicts.map(verdict => verdict.peakMebibytes)
  const mostMebibytes = Math.max(peakMebibytes(), ...peaksMebibytes)
  const excused = refusesNothing ? LATE : [...LATE, ...REFUSED]
  problems.push(...problemsOf('always', failed.unexcused(excused)))
  const found: ReadonlyArray<readonly [isWrong: boolean, problem: Problem]> = [
    [refusesNothing && truth.lateHandOvers > 0, {
      check: 'eventually',
      what: withSteps('a node stopped before it had handed over its data', truth)
    }],
    [settledMs !== null && settledMs > MOST_SETTLING_MS, {
      check: 'eventually',
      what: withSteps(`replicas were identical only ${settledMs} ms after the last call`, truth)
    }]
  ]
  const doubts = [
    calls - failed.total < LEAST_CALLS && `only ${calls - failed.total} calls were done`,
    judgedReads === 0 && 'no read could be checked for staleness',
    truth.cursors.isBlind && 'no node reported a committed cursor',
    mostMebibytes > MOST_JUDGE_MEBIBYTES && `a process of the suite took ${mostMebibytes} MiB`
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
    crew: crewVerdicts.map(({ problems: _, ...figures }) => figures)
  }
}

/** With the steps of the last fault, and of those from which the cluster still suffered. */
function withSteps (mistake: string, { faults, troubledSinceMs }: Truth): string {
  const steps = faults.filter(({ atMs }) => atMs >= troubledSinceMs)
  return withExcerpt(mistake, steps.map(({ atMs, what }) => `${atMs} ${what}`))
}

/** Rejects after so long that whatever is judged has no end. */
async function endless (): Promise<never> {
  await sleep(MOST_JUDGING_MS, undefined, { ref: false })
  throw new Error(`no end after ${MOST_JUDGING_MS / 60_000} minutes`)
}
