/**
 * Programs of one's own under simulated faults: their consumers and writers run against the nodes
 * of the product, on a simulated network and clock, and a promise is checked once all is well
 * again. A seed gives one run, always.
 *
 *   begin --> programs run, and faults come and go --> no more faults --> rest --> check
 */
import type { Fields } from '../engine/base/values.js'
import { messageOf } from '../engine/base/thrown.js'
import { assertKnown } from '../engine/checks/known.js'
import { describe } from '../engine/checks/plain.js'
import type { Cache } from '../node/cache/cache.js'
import { ProgramWatch, supervised } from './guests.js'
import { describeFault } from './plan/plan.js'
import { CACHE, MIN_SETTLE_MS, NODE_NAMES, programsPlan,
  type WorldShape } from './plan/programs.js'
import type { SimRandom } from './random.js'
import { runPrograms } from './run/run-programs.js'
import { stackOf } from './violation.js'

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
  const ranges = [['seeds', seeds, 1, MAX_SEEDS], ['from', from, 0, MAX_SEEDS], ['nodes', nodes,
    1, MAX_NODES], ['replicas', replicas, 1, nodes], ['faultsMs', faultsMs, 1, MAX_PHASE_MS], [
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
          random: world.random.fork(`program ${host.name} ${host.life}`),
          life: host.life,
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
