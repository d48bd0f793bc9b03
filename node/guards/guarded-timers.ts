/**
 * The guarded timers. Each fires at most once, never before `after` returns and never after it was
 * cancelled.
 */
import { messageOf } from '../../engine/base/thrown.js'
import type { Timer, Timers } from '../../engine/ports.js'
import { systemPorts } from '../system-ports.js'
import { assertHasMethods, discard } from './checks.js'
import type { GuardedClock, ReportPortFailure } from './guarded-clock.js'

export class GuardedTimers implements Timers {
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
export function setTimer (timers: Timers, delayMs: number, fn: () => void): Timer {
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
