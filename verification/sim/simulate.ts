/**
 * The public `simulate` function, which runs users' own programs under simulated faults. Their
 * consumers and writers run against the real node code, on a simulated network and clock. Their
 * invariant is checked once the cluster has recovered. The same seed always gives the same run.
 *
 *   begin --> programs run, and faults come and go --> no more faults --> rest --> check
 */
import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '../../engine/base/thrown.js'
import type { Fields } from '../../engine/base/values.js'
import { assertKnown, describe } from '../../engine/checks/arguments.js'
import type { Cache } from '../../node/cache/cache.js'
import { watchMemberHeartbeats } from './checks-per-step.js'
import { finalRecords, notConverged } from './checks-replicas.js'
import { stackOf, Trace, Violation } from './findings.js'
import { heldShards } from './inspection.js'
import { faultsOf } from './plan-swarm.js'
import { describeFault, type Fault, type Plan } from './plan.js'
import { SimRandom } from './random.js'
import { ProgramWatch, supervised, type CustomPrograms } from './workload-programs.js'
import { giveUpDestroyed, OPERATOR_MS } from './world-machines.js'
import { World } from './world.js'

/* The plan of a world for users' programs: one cluster, and only faults that lose no disk. */

interface WorldShape {
  /**
   * The number of nodes, from 1 to 20. More take longer to simulate, and can be partitioned in more
   * ways. Default: 3.
   */
  readonly nodes?: number
  /** Replicas of each record, from 1 to the number of nodes. Default: 2, or 1 on one node. */
  readonly replicas?: number
  /**
   * How long faults are injected, from 1 ms to a day of virtual time. A longer run has more of them
   * at once. Default: 10,000.
   */
  readonly faultsMs?: number
  /**
   * How long after the faults the check runs, from 20,000 ms to a day of virtual time. Set it above
   * any TTL or pause that should have ended by then. Default: when programs and records have been
   * idle for 5 s, but between 20,000 and 60,000.
   */
  readonly settleMs?: number
}

const CLUSTER = 'simulated'
const CACHE = 'cache'
/** The names of the machines that run no program. */
const NODE_NAMES = /^(?:node\d+|spare)$/
/** Calls that were in flight have ended within this time. */
const MIN_SETTLE_MS = 20_000
/**
 * The faults under which the library keeps its guarantees without help. A broken disk or a wrong
 * clock needs more (docs/failures.md).
 */
const PROGRAM_FAULT_KINDS = ['links', 'partition', 'clog', 'break', 'crash', 'crash-all', 'pause',
  'stall', 'flap', 'slow-disk', 'leave', 'join'] as const satisfies ReadonlyArray<Fault['kind']>

/**
 * The windows in which each program is killed, as fractions of the fault phase. Random faults alone
 * would hardly ever hit a program. The first crash comes as the program starts, because its work
 * may be short.
 */
const CRASHES = [[0, 0], [0.2, 0.5], [0.6, 0.9]] as const

function crashesOf (random: SimRandom, machine: string, faultsMs: number): Fault[] {
  return CRASHES.map(([from, to]) => ({
    kind: 'crash',
    atMs: random.between(from, to) * faultsMs,
    forMs: random.between(10, 200),
    machine,
    disk: 'kept',
    onceUp: true
  }))
}

/** @param clients the machines of the programs */
function programsPlan (
  seed: number,
  clients: readonly string[],
  { nodes = 3, replicas = Math.min(2, nodes), faultsMs = 10_000, settleMs = 60_000 }: WorldShape
): Plan {
  const cluster = {
    name: CLUSTER,
    nodes: Array.from({ length: nodes }, (_, i) => `node${i + 1}`),
    spares: ['spare'],
    clients,
    caches: { [CACHE]: { shards: 8, groups: 4, replicas } }
  }
  const random = new SimRandom(seed).fork('faults')
  const drawn = faultsOf(random, cluster, faultsMs, PROGRAM_FAULT_KINDS).map((fault): Fault =>
    fault.kind === 'crash' ? { ...fault, disk: 'kept' } : fault
  )
  const crashes = clients.flatMap(name => crashesOf(random.fork(`crash ${name}`), name, faultsMs))
  return {
    seed,
    pace: 'fast',
    safetyMs: faultsMs,
    settleMs,
    limits: 'usual',
    maxMessageBytes: 900 * 1024,
    clusters: [cluster],
    writes: [],
    concerns: [],
    consumers: [],
    faults: [...drawn, ...crashes].sort((a, b) => a.atMs - b.atMs),
    slowStarts: [],
    slowBeats: [],
    losesHints: false
  }
}

/*
 * Runs one world with users' programs until the programs and the records are at rest. An invariant
 * that holds right after the faults may still be broken by later work.
 */

/** The world is at rest if the programs do nothing and the records stay the same for this long. */
const QUIET_MS = 5000
/** While records expire, the replicas are equal only for moments, so they are checked often. */
const CHECK_EVERY_MS = 10

export type ProgramsEnd =
  | { readonly problem: string }
  | {
    readonly records: ReadonlyMap<string, Fields>,
    readonly wasWritten: boolean,
    readonly unfinished?: string
  }

/** @returns the final records, or what went wrong before there were any */
async function runPrograms (
  plan: Plan,
  leastSettleMs: number,
  watch: ProgramWatch,
  programsOf: (world: World) => CustomPrograms
): Promise<ProgramsEnd> {
  const world = new World(plan, new Trace(0), programsOf)
  const { scheduler } = world
  const endAfter = async (forMs: number): Promise<ProgramsEnd> => {
    const untilMs = scheduler.nowMs + forMs
    await scheduler.run(() => scheduler.nowMs >= untilMs)
    return endOf(world)
  }
  const rejected = (reason: unknown): void =>
    world.fail('no promise may reject unhandled', stackOf(reason))
  process.on('unhandledRejection', rejected)
  const stopCounting = watchMemberHeartbeats()
  try {
    await scheduler.run(() => scheduler.nowMs >= plan.safetyMs)
    world.heal()
    const deadlineMs = scheduler.nowMs + plan.settleMs
    let end = await endAfter(leastSettleMs - QUIET_MS)
    let activity = watch.take()
    while (scheduler.nowMs < deadlineMs) {
      const before = end
      if (scheduler.nowMs >= plan.safetyMs + OPERATOR_MS) giveUpDestroyed(world.nodesOf(CLUSTER))
      end = await endAfter(QUIET_MS)
      activity = watch.take()
      const isIdle = (activity.unrest ?? activity.work) === undefined
      if (isIdle && 'records' in end && isDeepStrictEqual(end, before)) return end
    }
    const late = `${plan.settleMs} ms after the faults (settleMs)`
    if (activity.unrest !== undefined) return { problem: `${late} ${activity.unrest}` }
    const lastMs = scheduler.nowMs + QUIET_MS
    while ('problem' in end && scheduler.nowMs < lastMs) end = await endAfter(CHECK_EVERY_MS)
    if ('problem' in end) return { problem: `${late}, replicas still differ: ${end.problem}` }
    return { ...end, unfinished: `${late}, ${activity.work ?? 'records still change'}` }
  } catch (error) {
    return { problem: error instanceof Violation ? error.message : stackOf(error) }
  } finally {
    stopCounting()
    process.off('unhandledRejection', rejected)
  }
}

function endOf (world: World): ProgramsEnd {
  const nodes = world.nodesOf(CLUSTER)
  const problem = notConverged(nodes, CACHE)
  if (problem !== null) return { problem }
  const shards = nodes.flatMap((
    { inside }
  ) => [...heldShards(inside?.replicas.get(CACHE)?.replicator.shards)])
  return {
    records: finalRecords(world.model, `${CLUSTER}/${CACHE}`, nodes, CACHE),
    wasWritten: shards.some(({ known }) => known.size > 0)
  }
}

/** The simulated process that a program runs in. Take time and randomness only from here. */
export interface SimulatedProcess {
  readonly cache: Cache
  /** Random numbers derived from the seed. */
  readonly random: SimRandom
  /** 1 for the first process of this program, and one more after each kill and restart. */
  readonly life: number
  /** Resolves after this many milliseconds of virtual time. */
  readonly sleep: (ms: number) => Promise<void>
  /** Whether the faults are over. A program that writes in an endless loop must stop then. */
  readonly isOver: () => boolean
}

export interface SimulationOptions extends WorldShape {
  /**
   * How many seeds to run in sequence, from 1 up. Each seed gives a different order of events. A
   * rare failure may take hundreds; a test that runs often has time for a few. Default: 10.
   */
  readonly seeds?: number
  /** The first seed, from 0 up. An error names the seed that reproduces it. Default: 1. */
  readonly from?: number
  /**
   * Awaited before each seed. Use it to clear state that outlives processes, such as a database.
   */
  readonly begin?: () => unknown
  /**
   * The programs, by lower-case name. There must be at least one, and each must use its cache. Each
   * runs in its own simulated process, which is killed in every seed and may be partitioned or
   * paused. If a program rejects with a MillpondError, it is called again in the same process,
   * where loops that it had started keep running. That does not apply to a permanent refusal.
   */
  readonly programs: Readonly<Record<string, (process: SimulatedProcess) => Promise<void>>>
  /**
   * Checks your invariant. It is awaited once for each seed, with the final records (see
   * `settleMs`). Throwing counts as a failure.
   * @returns a description of the failure, or undefined if the invariant holds
   */
  readonly check: (
    records: ReadonlyMap<string, Fields>
  ) => string | undefined | Promise<string | undefined>
}

/** Seeds are numbers of 32 bits. */
const MAX_SEEDS = 2 ** 32 - 1
/** Each node takes about as much time as a real one. */
const MAX_NODES = 20
/** A day of virtual time. */
const MAX_PHASE_MS = 86_400_000

/** A simulation failed. Its `seed` reproduces the failure. */
export class SimulationError extends Error {
  constructor (readonly seed: number, readonly problem: string, faults: readonly string[]) {
    super(
      [`seed ${seed}: ${problem}`, ...faults.map(fault => `  ${fault}`),
        `repeat with { from: ${seed}, seeds: 1 }`].join('\n')
    )
    this.name = 'SimulationError'
  }
}

const KNOWN: ReadonlySet<string> = new Set<keyof SimulationOptions>(['seeds', 'from', 'begin',
  'programs', 'check', 'nodes', 'replicas', 'faultsMs', 'settleMs'])

/** Without these checks, a run with no seeds or no nodes would pass whatever the invariant is. */
function assertOptions (options: SimulationOptions): void {
  assertKnown(options, KNOWN, 'simulate')
  const { seeds = 1, from = 0, nodes = 3, replicas = 1, faultsMs = 1, settleMs = MIN_SETTLE_MS } =
    options
  const ranges = [['seeds', seeds, 1, MAX_SEEDS], ['from', from, 0, MAX_SEEDS], ['nodes', nodes, 1,
    MAX_NODES], ['replicas', replicas, 1, nodes], ['faultsMs', faultsMs, 1, MAX_PHASE_MS], [
    'settleMs',
    settleMs,
    MIN_SETTLE_MS,
    MAX_PHASE_MS
  ]] as const
  for (const [name, given, least, most] of ranges) {
    if (Number.isInteger(given) && given >= least && given <= most) continue
    throw new TypeError(
      `${name} of simulate must be a whole number from ${least} to ${most}, got ${describe(given)}`
    )
  }
  assertFunctions(options)
}

function assertFunctions ({ programs, check, begin = () => {} }: Partial<SimulationOptions>): void {
  const named = Object.entries(programs ?? {})
  if (named.length === 0) {
    throw new TypeError('programs of simulate must have at least one program, got none')
  }
  const [taken] = named.find(([name]) => NODE_NAMES.test(name)) ?? []
  if (taken !== undefined) {
    throw new TypeError(
      `programs of simulate has ${taken}, which is the name of a node. Rename that program`
    )
  }
  for (const [name, given] of [...named, ...Object.entries({ check, begin })]) {
    if (typeof given === 'function') continue
    throw new TypeError(`${name} of simulate must be a function, got ${describe(given)}`)
  }
}

async function mistakeOf (
  check: SimulationOptions['check'],
  records: ReadonlyMap<string, Fields>
): Promise<string | undefined> {
  let answer: unknown
  try {
    answer = await check(records)
  } catch (error) {
    return `the check threw ${stackOf(error)}`
  }
  if (answer === undefined || (typeof answer === 'string' && answer !== '')) return answer
  throw new TypeError(
    'check of simulate must return undefined or a string that describes the failure, got ' +
      describe(answer)
  )
}

/**
 * Runs programs under simulated faults. They must wait only for calls of their cache and for
 * `sleep`, because real timers and files do not follow the virtual time.
 * @throws SimulationError with the seed if the check fails, if no seed writes anything, or if a
 *   program throws its own error, is permanently refused, still writes or fails after `settleMs`,
 *   or never uses its cache. TypeError for invalid options or return values
 */
export async function simulate (options: SimulationOptions): Promise<void> {
  assertOptions(options)
  const { seeds = 10, from = 1, begin = () => {}, programs, check } = options
  const idle = new Set(Object.keys(programs))
  let wasWritten = false
  for (let seed = from; seed < from + seeds; seed++) {
    await begin()
    const plan = programsPlan(seed, Object.keys(programs), options)
    const watch = new ProgramWatch()
    const end = await runPrograms(plan, options.settleMs ?? MIN_SETTLE_MS, watch, world => ({
      wentUp (host) {
        const program = programs[host.name]
        const { process, cacheOf } = host
        if (program === undefined || process === undefined || cacheOf === undefined) return
        const given: SimulatedProcess = {
          cache: watch.watched(cacheOf(CACHE), host.name, world),
          random: world.random.fork(`program ${host.name} ${host.starts}`),
          life: host.starts,
          sleep: ms => {
            watch.note('work', `${host.name} is still running`)
            return process.sleep(ms)
          },
          isOver: () => world.winding
        }
        void supervised(host, watch, () => program(given)).catch((error: unknown) =>
          world.fail(`${host.name} must not throw`, messageOf(error))
        )
      }
    }))
    for (const name of watch.callers) idle.delete(name)
    wasWritten ||= 'records' in end && end.wasWritten
    const problem = 'records' in end ? await mistakeOf(check, end.records) : end.problem
    if (problem !== undefined) {
      const hint = 'unfinished' in end ? `; ${end.unfinished}` : ''
      throw new SimulationError(seed, problem + hint, plan.faults.map(describeFault))
    }
  }
  const [name] = idle
  if (name === undefined && wasWritten) return
  const lack = name === undefined ? 'no program wrote a record' : `${name} never used its cache`
  const problem =
    `${lack}, so the check proves nothing. Wait with sleep instead of real timers or ` +
    'files, and give the programs more time with faultsMs'
  throw new SimulationError(from, problem, [])
}
