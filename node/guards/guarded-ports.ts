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
import { disregard, refused } from './checks.js'
import { GuardedClock, isMs, isWallMs, type TellPort } from './guarded-clock.js'
import { GuardedTimers, setTimer } from './guarded-timers.js'

/**
 * The guard of each program's ports. Nodes that are given the same ports get the same guard, and by
 * it share the turns of their event loop.
 */
const guards = new WeakMap<Ports, Ports>()

/** @throws TypeError naming the call that gives what it must not */
export function guardedPorts (given: Ports): Ports {
  if (given === systemPorts) return given
  const { clock, timers, random } = given
  const now = {
    wallMs: assertGives('clock.wallMs', () => clock.wallMs(), isWallMs, 'milliseconds since 1970'),
    monotonicMs: assertGives('clock.monotonicMs', () => clock.monotonicMs(), isMs, 'milliseconds')
  }
  assertGives('clock.suspendedMs', () => clock.suspendedMs?.() ?? 0, isMs, 'milliseconds')
  assertWorks('timers.after', () => disregard(setTimer(timers, 0, () => {}).cancel()))
  let guarded = guards.get(given)
  if (guarded === undefined) {
    const tell = tellingOnce()
    const guardedClock = new GuardedClock(clock, now, tell)
    guarded = {
      clock: guardedClock,
      timers: new GuardedTimers(timers, guardedClock, tell),
      random: new GuardedRandom(random, tell)
    }
    guards.set(given, guarded)
  }
  return guarded
}

function tellingOnce (): TellPort {
  const told = new Set<string>()
  return (call, failure) => {
    if (told.has(call)) return
    told.add(call)
    warn(`ports.${call} ${failure}; further failures of it are not reported`)
  }
}

class GuardedRandom implements Random {
  readonly #given: Random
  readonly #tell: TellPort
  #hasGiven = false

  constructor (given: Random, tell: TellPort) {
    this.#given = given
    this.#tell = tell
  }

  /** @throws TypeError where it never gave a number */
  uint32 (): number {
    if (!this.#hasGiven) {
      const first = assertGives('random.uint32', () => this.#given.uint32(), isUint32, UINT32)
      this.#hasGiven = true
      return first
    }
    try {
      const given: unknown = this.#given.uint32()
      if (isUint32(given)) return given
      this.#tell('random.uint32', `returned ${refused(given)}`)
    } catch (error) {
      this.#tell('random.uint32', `failed: ${messageOf(error)}`)
    }
    return systemPorts.random.uint32()
  }
}

const UINT32 = 'a whole number from 0 to 4294967295'

function isUint32 (given: unknown): given is number {
  return Number.isInteger(given) && (given as number) >= 0 && (given as number) < 2 ** 32
}

/** @throws TypeError naming the port and what it gave, or how it failed */
function assertGives (
  call: string,
  ask: () => unknown,
  isRight: (given: unknown) => given is number,
  must: string
): number {
  const given = assertWorks(call, ask)
  if (isRight(given)) return given
  throw new TypeError(`ports.${call} must return ${must}, got ${refused(given)}`)
}

/** @throws TypeError naming the port that throws */
function assertWorks<T> (call: string, ask: () => T): T {
  try {
    return ask()
  } catch (cause) {
    throw new TypeError(`ports.${call} failed: ${messageOf(cause)}`, { cause })
  }
}
