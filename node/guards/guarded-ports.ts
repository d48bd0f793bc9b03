/**
 * Time, timers and chance that a program brings, with a guard around them: whatever they throw or
 * give, the library meets only what the ports allow. Each is called once when a node or client
 * opens, and one that fails then is refused by name. One that fails later is made up for:
 *
 *   wallMs fails          the last time that it gave counts
 *   monotonicMs fails     the last time that it gave counts
 *   monotonicMs goes back it goes on from the latest time that it gave
 *   monotonicMs stands    it goes on by the delays of the timers that run out
 *   after fails           the system's timer takes its place
 *   uint32 fails          the system's chance takes its place
 *
 * The first failure of each is a warning of the process. Chance alone is not tried when a node
 * opens, so that a simulation draws the same numbers with a guard and without. If the first uint32
 * that is needed fails, it is refused.
 */
import { messageOf } from '../../engine/base/thrown.js'
import type { Ports, Random } from '../../engine/ports.js'
import { warn } from '../observe/warnings.js'
import { systemPorts } from '../system-ports.js'
import { discard, describeRejected } from './checks.js'
import { GuardedClock, isMs, isWallMs, type ReportPortFailure } from './guarded-clock.js'
import { GuardedTimers, setTimer } from './guarded-timers.js'

/**
 * Nodes that are given the same ports get the same guard, so that they share the time slices of
 * their event loop.
 */
const guards = new WeakMap<Ports, Ports>()

/** @throws TypeError naming the call that fails or returns an invalid value */
export function guardedPorts (given: Ports): Ports {
  if (given === systemPorts) return given
  const { clock, timers, random } = given
  const now = {
    wallMs: assertReturns('clock.wallMs', () => clock.wallMs(), isWallMs, 'milliseconds since 1970'),
    monotonicMs: assertReturns('clock.monotonicMs', () => clock.monotonicMs(), isMs, 'milliseconds')
  }
  assertReturns('clock.suspendedMs', () => clock.suspendedMs?.() ?? 0, isMs, 'milliseconds')
  assertWorks('timers.after', () => discard(setTimer(timers, 0, () => {}).cancel()))
  let guarded = guards.get(given)
  if (guarded === undefined) {
    const report = reportingOnce()
    const guardedClock = new GuardedClock(clock, now, report)
    guarded = {
      clock: guardedClock,
      timers: new GuardedTimers(timers, guardedClock, report),
      random: new GuardedRandom(random, report)
    }
    guards.set(given, guarded)
  }
  return guarded
}

function reportingOnce (): ReportPortFailure {
  const reported = new Set<string>()
  return (call, failure) => {
    if (reported.has(call)) return
    reported.add(call)
    warn(`ports.${call} ${failure}; further failures of it are not reported`)
  }
}

class GuardedRandom implements Random {
  readonly #given: Random
  readonly #report: ReportPortFailure
  #hasSucceeded = false

  constructor (given: Random, report: ReportPortFailure) {
    this.#given = given
    this.#report = report
  }

  /** @throws TypeError if the source has never returned a valid number */
  uint32 (): number {
    if (!this.#hasSucceeded) {
      const first = assertReturns('random.uint32', () => this.#given.uint32(), isUint32, UINT32)
      this.#hasSucceeded = true
      return first
    }
    try {
      const given: unknown = this.#given.uint32()
      if (isUint32(given)) return given
      this.#report('random.uint32', `returned ${describeRejected(given)}`)
    } catch (error) {
      this.#report('random.uint32', `failed: ${messageOf(error)}`)
    }
    return systemPorts.random.uint32()
  }
}

const UINT32 = 'a whole number from 0 to 4294967295'

function isUint32 (given: unknown): given is number {
  return Number.isInteger(given) && (given as number) >= 0 && (given as number) < 2 ** 32
}

/** @throws TypeError naming the port, and its result or error */
function assertReturns (
  call: string,
  invoke: () => unknown,
  isValid: (given: unknown) => given is number,
  must: string
): number {
  const given = assertWorks(call, invoke)
  if (isValid(given)) return given
  throw new TypeError(`ports.${call} must return ${must}, got ${describeRejected(given)}`)
}

/** @throws TypeError naming the port that throws */
function assertWorks<T> (call: string, invoke: () => T): T {
  try {
    return invoke()
  } catch (cause) {
    throw new TypeError(`ports.${call} failed: ${messageOf(cause)}`, { cause })
  }
}
