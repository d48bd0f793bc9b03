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
import { GuestWatch, supervised } from './guests.js'
import { describeFault } from './plan/plan.js'
import { CACHE, LEAST_SETTLE_MS, NODE_NAMES, programsPlan,
  type WorldShape } from './plan/programs.js'
import type { SimRandom } from './random.js'
import { runPrograms } from './run/run-programs.js'
import { stackOf } from './violation.js'

/** The process that a program runs in: time and chance come from it, and from nowhere else. */
export interface SimulatedProcess {
  readonly cache: Cache
  /** Chance from the seed. */
  readonly random: SimRandom
  /** 1 for the first process of this program; a process that was killed is followed by another. */
  readonly life: number
  /** Resolves after so many milliseconds of virtual time. */
  readonly sleep: (ms: number) => Promise<void>
  /** Whether the faults are over. A program that writes for ever has to stop then. */
  readonly isOver: () => boolean
}

export interface SimulationOptions extends WorldShape {
  /**
   * How many seeds to run, one after the other, from 1 up. Each is another order of events: a rare
   * fault takes hundreds, a test that runs often has time for a few. Default: 10.
   */
  readonly seeds?: number
  /** The first seed, from 0 up. An error names the one that repeats it. Default: 1. */
  readonly from?: number
  /** Awaited before each seed: clears what outlives processes, such as a database. */
  readonly begin?: () => unknown
  /**
   * The programs by name, in lower case. Each runs in a process of its own, which every seed kills,
   * and which may be cut off or stand still. One that rejects with an error of the library is
   * called again in the same process and life, unless its call was refused for good: loops that it
   * had begun go on. At least one; each has to use its cache.
   */
  readonly programs: Readonly<Record<string, (process: SimulatedProcess) => Promise<void>>>
  /**
   * The promise: awaited once for each seed, with the final records (see `settleMs`). A check that
   * throws does not hold.
   * @returns the mistake in words; undefined when there is none
   */
  readonly check: (
    records: ReadonlyMap<string, Fields>
  ) => string | undefined | Promise<string | undefined>
}

/** Seeds are numbers of 32 bits. */
const MOST_SEEDS = 2 ** 32 - 1
/** Each node takes about as much time as a real one. */
const MOST_NODES = 20
/** A day of virtual time. */
const MOST_PHASE_MS = 86_400_000

/** A promise was broken, and the seed says how to see it again. */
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

/** A run of no seeds, or of a cluster without nodes, would pass whatever the promise is. */
function assertOptions (options: SimulationOptions): void {
  assertKnown(options, KNOWN, 'simulate')
  const { seeds = 1, from = 0, nodes = 3, replicas = 1, faultsMs = 1, settleMs = LEAST_SETTLE_MS } =
    options
  const ranges = [['seeds', seeds, 1, MOST_SEEDS], ['from', from, 0, MOST_SEEDS], ['nodes', nodes,
    1, MOST_NODES], ['replicas', replicas, 1, nodes], ['faultsMs', faultsMs, 1, MOST_PHASE_MS], [
    'settleMs',
    settleMs,
    LEAST_SETTLE_MS,
    MOST_PHASE_MS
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
    throw new TypeError(`programs of simulate has ${taken}, the name of a node: give it another`)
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
    `check of simulate must return a mistake in words or undefined, got ${describe(answer)}`
  )
}

/**
 * Runs programs under simulated faults. They must not wait for anything but calls of their cache
 * and `sleep`: real timers and files know nothing of the virtual time.
 * @throws SimulationError with the seed, when the check does not hold, nothing is written in any
 *   seed, or a program throws an error of its own, is refused for good, still writes or fails after
 *   `settleMs`, or calls its cache in no seed; TypeError on options and values that cannot be
 */
export async function simulate (options: SimulationOptions): Promise<void> {
  assertOptions(options)
  const { seeds = 10, from = 1, begin = () => {}, programs, check } = options
  const idle = new Set(Object.keys(programs))
  let wasWritten = false
  for (let seed = from; seed < from + seeds; seed++) {
    await begin()
    const plan = programsPlan(seed, Object.keys(programs), options)
    const watch = new GuestWatch()
    const end = await runPrograms(plan, options.settleMs ?? LEAST_SETTLE_MS, watch, world => ({
      wentUp (host) {
        const program = programs[host.name]
        const { process, cacheOf } = host
        if (program === undefined || process === undefined || cacheOf === undefined) return
        const given: SimulatedProcess = {
          cache: watch.watched(cacheOf(CACHE), host.name, world),
          random: world.random.fork(`program ${host.name} ${host.life}`),
          life: host.life,
          sleep: ms => {
            watch.note('work', `${host.name} still works`)
            return process.sleep(ms)
          },
          isOver: () => world.winding
        }
        void supervised(host, watch, () => program(given)).catch((error: unknown) =>
          world.fail(`${host.name} goes on`, messageOf(error))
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
  const problem = `${lack}, so the check proves nothing: wait with sleep instead of real timers ` +
    'or files, and give the programs time with faultsMs'
  throw new SimulationError(from, problem, [])
}
