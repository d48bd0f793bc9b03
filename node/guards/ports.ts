/**
 * Wraps a user-supplied clock, timers and random source, so that the library sees only what the
 * ports allow. Clock and timers are called once when a node or client opens, and a failure then
 * throws an error that names the port. Later failures have these fallbacks:
 *
 *   wallMs fails            its last value is used
 *   monotonicMs fails       its last value is used
 *   monotonicMs goes back   time continues from its highest value
 *   monotonicMs stalls      time advances by the delays of the timers that fire
 *   after fails             a system timer is used
 *   uint32 fails            the system's random source is used
 *
 * The first failure of each call is reported as a process warning. The random source is not tested
 * at the start, so that a simulation draws the same numbers with and without the guard. Instead,
 * its first real use throws if it fails.
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { messageOf } from '../../engine/base/thrown.js'
import type { Clock, Ports, Random, Timer, Timers } from '../../engine/ports.js'
import { warn } from '../events.js'
import { systemPorts } from '../system.js'
import { assertHasMethods, describeRejected, discard } from './checks.js'

/*
 * The guarded clock. Its monotonic time never goes back, and advances at least as fast as the
 * timers.
 */

const MAX_WALL_MS = Number.MAX_SAFE_INTEGER / VERSION_UNITS_PER_MS

/** Reports the failure of a port to the program. */
type ReportPortFailure = (call: string, failure: string) => void

function isMs (given: unknown): given is number {
  return Number.isFinite(given)
}

/** Versions are derived from wall time, and must be safe integers. */
function isWallMs (given: unknown): given is number {
  return isMs(given) && given >= 0 && given <= MAX_WALL_MS
}

/**
 * A shorter timer proves nothing about a clock that the program supplied, which may tick in
 * larger steps.
 */
const MIN_CHECKED_TIMER_MS = 20

class GuardedClock implements Clock {
  readonly #given: Clock
  readonly #report: ReportPortFailure
  /** The last valid readings. */
  #wallMs: number
  #monotonicMs: number
  #suspendedMs = 0
  /** The sum of all backward jumps of the inner clock. */
  #backMs = 0
  /**
   * The inner clock stalled while a timer ran. From then on, timers set a lower bound on the time.
   */
  #isStalled = false
  #leastMs = -Infinity

  /** @param now the readings from the initial check */
  constructor (
    given: Clock,
    now: { readonly wallMs: number, readonly monotonicMs: number },
    report: ReportPortFailure
  ) {
    this.#given = given
    this.#wallMs = now.wallMs
    this.#monotonicMs = now.monotonicMs
    this.#report = report
  }

  wallMs (): number {
    return this.#wallMs = this.#read('wallMs', isWallMs) ?? this.#wallMs
  }

  monotonicMs (): number {
    const ms = this.#read('monotonicMs', isMs) ?? this.#monotonicMs
    if (ms < this.#monotonicMs) {
      this.#report('clock.monotonicMs', `went back from ${this.#monotonicMs} to ${ms}`)
      this.#backMs += this.#monotonicMs - ms
    }
    this.#monotonicMs = ms
    return Math.max(this.#leastMs, ms + this.#backMs)
  }

  suspendedMs (): number {
    if (this.#given.suspendedMs === undefined) return 0
    const ms = this.#read('suspendedMs', isMs) ?? 0
    return this.#suspendedMs = Math.max(this.#suspendedMs, ms)
  }

  /** Call it when a timer fires. @param setMs the time at which the timer was set */
  timerFired (setMs: number, delayMs: number): void {
    const nowMs = this.monotonicMs()
    const dueMs = setMs + delayMs
    if (
      delayMs < MIN_CHECKED_TIMER_MS || nowMs >= dueMs || (nowMs > setMs && !this.#isStalled)
    ) {
      return
    }
    this.#report('clock.monotonicMs', `stayed at ${nowMs} although ${delayMs} ms passed`)
    this.#isStalled = true
    this.#leastMs = dueMs
  }

  /** @returns undefined if the call fails */
  #read (
    call: 'wallMs' | 'monotonicMs' | 'suspendedMs',
    isValid: (given: unknown) => given is number
  ): number | undefined {
    try {
      const given: unknown = this.#given[call]?.()
      if (isValid(given)) return given
      this.#report(`clock.${call}`, `returned ${describeRejected(given)}`)
    } catch (error) {
      this.#report(`clock.${call}`, `failed: ${messageOf(error)}`)
    }
    return undefined
  }
}

/*
 * The guarded timers. Each fires at most once, never before `after` returns and never after it was
 * cancelled.
 */

class GuardedTimers implements Timers {
  readonly #given: Timers
  readonly #clock: GuardedClock
  readonly #report: ReportPortFailure

  constructor (given: Timers, clock: GuardedClock, report: ReportPortFailure) {
    this.#given = given
    this.#clock = clock
    this.#report = report
  }

  after (delayMs: number, fn: () => void): Timer {
    const setMs = this.#clock.monotonicMs()
    let isOver = false
    const fire = (): void => {
      if (isOver) return
      isOver = true
      this.#clock.timerFired(setMs, delayMs)
      fn()
    }
    const timer = this.#set(delayMs, fire)
    return {
      cancel: () => {
        if (isOver) return
        isOver = true
        try {
          discard(timer.cancel())
        } catch (error) {
          this.#report('timers.after', `returned a timer whose cancel failed: ${messageOf(error)}`)
        }
      }
    }
  }

  #set (delayMs: number, fire: () => void): Timer {
    try {
      return setTimer(this.#given, delayMs, fire)
    } catch (error) {
      this.#report('timers.after', `failed: ${messageOf(error)}`)
      return systemPorts.timers.after(delayMs, fire)
    }
  }
}

/** @throws TypeError if the port returns no timer or fires synchronously; what the port throws */
function setTimer (timers: Timers, delayMs: number, fn: () => void): Timer {
  let isSet = false
  let isEarly = false
  const timer: unknown = timers.after(delayMs, () => {
    if (isSet) fn()
    else isEarly = true
  })
  assertHasMethods(timer, ['cancel'], 'it must return a Timer')
  if (isEarly) throw new TypeError('it must not call the function before it returns')
  isSet = true
  return timer as Timer
}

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
    wallMs: assertReturns(
      'clock.wallMs',
      () => clock.wallMs(),
      isWallMs,
      'milliseconds since 1970'
    ),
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
