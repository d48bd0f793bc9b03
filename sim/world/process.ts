/**
 * A simulated process is one incarnation of a program on a machine. The program gets time, timers
 * and randomness only through the ports created here. So after a crash its timers and messages
 * never arrive, and after a pause they arrive late, all at once. A suspension is a pause that also
 * stops the monotonic clock and the timers, so only the wall clock reveals it.
 *
 *   running --pause--> paused --resume--> running
 *      |                  |
 *      +------crash-------+--> dead (a restart is a new process on the same machine)
 */
import type { Clock, Ports, Timer } from '../../engine/ports.js'
import type { SimRandom } from '../random.js'
import { dueMs, type Scheduler, type Task } from './scheduler.js'

/** The date at which simulations begin, 2026-01-01: any will do, as long as it stays the same. */
export const START_MS = 1_767_225_600_000

/**
 * The clocks of a machine. The wall clock may drift, jump and freeze. The monotonic clock is the
 * virtual time.
 */
export class MachineClock implements Clock {
  readonly #scheduler: Scheduler
  #offsetMs = 0
  #rate = 1
  #frozenMs: number | undefined

  constructor (scheduler: Scheduler) {
    this.#scheduler = scheduler
  }

  wallMs (): number {
    return this.#frozenMs ?? START_MS + this.#scheduler.nowMs * this.#rate + this.#offsetMs
  }
  monotonicMs (): number {
    return this.#scheduler.nowMs
  }

  /** How far ahead of the true time it is. */
  get aheadMs (): number {
    return this.wallMs() - START_MS - this.#scheduler.nowMs
  }

  jump (byMs: number): void {
    this.#offsetMs += byMs
  }
  /** Runs faster or slower from now on, without a jump. */
  skew (rate: number): void {
    this.#offsetMs += this.#scheduler.nowMs * (this.#rate - rate)
    this.#rate = rate
  }

  freeze (): void {
    this.#frozenMs ??= this.wallMs()
  }
  thaw (): void {
    this.#frozenMs = undefined
  }

  /** Resets the clock to the true time and rate. */
  setRight (): void {
    this.thaw()
    this.#rate = 1
    this.#offsetMs = 0
  }
}

/**
 * Limits how long one turn of the event loop takes on a busy machine. Everything that waited for a
 * paused process arrives at the same moment, and is really many turns. Without this limit, each
 * pause would make the next one longer.
 */
const LONGEST_TURN_MS = 1000

export class SimProcess {
  /** The machine and the incarnation, such as `n1#3`. */
  readonly label: string
  readonly ports: Ports
  /** Timers that were set and have neither run nor been cancelled. */
  timers = 0
  readonly #scheduler: Scheduler
  readonly #ends: Array<() => void> = []
  #backlog: Array<() => void> = []
  #state: 'running' | 'paused' | 'dead' = 'running'
  #pauseEndMs = 0
  #workedMs = 0
  /**
   * The latest time that the monotonic clock has shown. Checkers also read that clock while the
   * process is paused.
   */
  #shownMs = 0
  /** The total duration of past suspensions. */
  #suspendedMs = 0
  /** When the current suspension began. */
  #suspendedSinceMs: number | undefined

  constructor (
    options: {
      machine: string,
      life: number,
      scheduler: Scheduler,
      clock: Clock,
      random: SimRandom,
      /** The work that each read of the monotonic clock represents, in milliseconds. */
      lookMs: () => number,
      onRun: (process: SimProcess) => void
    }
  ) {
    const { machine, life, scheduler, clock, random, lookMs, onRun } = options
    this.label = `${machine}#${life}`
    this.#scheduler = scheduler
    this.#onRun = onRun
    const label = `timer ${this.label}`
    this.ports = {
      clock: {
        wallMs: () => clock.wallMs(),
        monotonicMs: () => {
          this.#shownMs = Math.max(this.#shownMs, clock.monotonicMs() + this.#worked(lookMs()))
          return this.#shownMs - this.#clockStoppedMs
        },
        suspendedMs: () => this.#clockStoppedMs
      },
      random,
      timers: { after: (delayMs, fn) => this.#after(delayMs, label, fn) }
    }
  }

  #after (delayMs: number, label: string, fn: () => void): Timer {
    const scheduler = this.#scheduler
    const dueAtMs = dueMs(scheduler.nowMs, this.#aheadMs + Math.max(0, delayMs))
    const clockStoppedMs = this.#clockStoppedMs
    let wanted = true
    this.timers++
    const over = (): boolean => {
      if (!wanted) return false
      wanted = false
      this.timers--
      return true
    }
    const plan = (atMs: number): Task =>
      scheduler.at(atMs, label, () =>
        this.enter(() => {
          const putOffToMs = dueAtMs + (this.#clockStoppedMs - clockStoppedMs)
          if (wanted && putOffToMs > scheduler.nowMs) task = plan(putOffToMs)
          else if (over()) fn()
        }))
    let task = plan(dueAtMs)
    return {
      cancel: () => {
        over()
        task.cancel()
      }
    }
  }

  /** How long the monotonic clock has been stopped in total. */
  get #clockStoppedMs (): number {
    const { nowMs } = this.#scheduler
    return this.#suspendedMs + Math.max(0, nowMs - (this.#suspendedSinceMs ?? nowMs))
  }

  readonly #onRun: (process: SimProcess) => void

  /** How far the clock of this process is ahead in a turn that takes time. */
  get #aheadMs (): number {
    return Math.max(0, this.#shownMs - this.#scheduler.nowMs)
  }

  /**
   * Work takes no virtual time, and so would never fill a time slice. On a busy machine each read
   * of the clock therefore advances it, and the process pauses for the accumulated time when its
   * turn is over.
   * @returns how long this turn has taken
   */
  #worked (byMs: number): number {
    if (byMs === 0 || this.#state !== 'running') return this.#workedMs
    if (this.#workedMs === 0) {
      this.#scheduler.after(0, `busy ${this.label}`, () => {
        const forMs = this.#workedMs
        this.#workedMs = 0
        this.pause(forMs)
      })
    }
    this.#workedMs = Math.min(this.#workedMs + byMs, LONGEST_TURN_MS)
    return this.#workedMs
  }

  get alive (): boolean {
    return this.#state !== 'dead'
  }
  get paused (): boolean {
    return this.#state === 'paused'
  }

  /** Runs a function inside the process: now, when a pause is over, or never. */
  enter (run: () => void): void {
    if (this.#state === 'dead') return
    if (this.#state === 'paused') {
      this.#backlog.push(run)
      return
    }
    this.#onRun(this)
    run()
  }

  /** Resolves after the given time, measured by the timers of the process. */
  sleep (forMs: number): Promise<void> {
    return new Promise(resolve => {
      this.ports.timers.after(forMs, resolve)
    })
  }

  /** Pauses the process. Overlapping pauses last until the latest of their ends. */
  pause (forMs: number): void {
    if (this.#state === 'dead') return
    this.#state = 'paused'
    this.#pauseEndMs = Math.max(this.#pauseEndMs, this.#scheduler.nowMs + forMs)
    this.#scheduler.at(this.#pauseEndMs, `resume ${this.label}`, () => this.#resume())
  }

  /** Suspends the machine of the process: from the end of its turn until its pause is over. */
  suspend (forMs: number): void {
    this.#suspendedSinceMs ??= Math.max(this.#scheduler.nowMs, this.#shownMs)
    this.pause(forMs)
  }

  #resume (): void {
    if (this.#state !== 'paused' || this.#scheduler.nowMs < this.#pauseEndMs) return
    this.#suspendedMs = this.#clockStoppedMs
    this.#suspendedSinceMs = undefined
    this.#state = 'running'
    // Each callback is a separate event, as it would be a separate turn of the event loop.
    for (const run of this.#backlog.splice(0)) {
      this.#scheduler.after(0, `late ${this.label}`, () => this.enter(run))
    }
  }

  /** Resumes a paused process at once, or when its last turn is over. */
  resume (): void {
    this.#pauseEndMs = Math.max(this.#scheduler.nowMs, this.#shownMs)
    this.#scheduler.at(this.#pauseEndMs, `resume ${this.label}`, () => this.#resume())
  }

  /** Calls back when the process dies. */
  onEnd (end: () => void): void {
    this.#ends.push(end)
  }

  crash (): void {
    if (this.#state === 'dead') return
    this.#state = 'dead'
    this.#backlog = []
    for (const end of this.#ends.splice(0)) end()
  }
}
