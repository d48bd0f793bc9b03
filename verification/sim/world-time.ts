/**
 * Virtual time, and the simulated clocks and processes that run in it. The scheduler runs a queue
 * of events one after the other, as fast as it can.
 *
 *   pop the earliest event --> run it --> let every promise settle --> check --> the next one
 *
 * Events with equal times run in the order in which they were scheduled, so a run is repeatable.
 * Between two events all microtasks are drained, as between two turns of a real event loop: the
 * next event is started by process.nextTick from inside a microtask, and Node runs ticks only when
 * no microtask is left. That is as sound as waiting for setImmediate, and several times as fast. An
 * occasional real turn lets signals and rejections through.
 */
import type { Clock, Ports, Timer } from '../../engine/ports.js'
import type { SimRandom } from './random.js'

export interface Task {
  cancel(): void
}

interface Event {
  readonly atMs: number
  readonly number: number
  readonly label: string
  run: (() => void) | undefined
}

const EVENTS_PER_TURN = 2000
/** This many events at the same virtual time are taken for an endless loop. */
const MAX_EVENTS_AT_ONCE = 1_000_000

/** The shortest delay of a timer that is set for later. */
const SHORTEST_DELAY_MS = 0.001

/**
 * Returns when a timer that is set now fires. As on Node, any positive delay advances the time. A
 * tiny delay would otherwise be rounded away, and a process that waits for a deadline would wake up
 * just before it for ever.
 */
export function dueMs (nowMs: number, delayMs: number): number {
  return nowMs + (delayMs > 0 ? Math.max(SHORTEST_DELAY_MS, delayMs) : 0)
}

export interface SchedulerHooks {
  /** Called before an event runs. */
  readonly onEvent: (atMs: number, label: string) => void
  /**
   * Called when all promises that an event settled have run. May throw, which ends the run.
   */
  readonly afterEvent: () => void
}

export class Scheduler {
  nowMs = 0
  /** Events run so far. */
  count = 0
  readonly #hooks: SchedulerHooks
  readonly #heap: Event[] = []
  #numbers = 0
  #atOnce = 0

  constructor (hooks: SchedulerHooks) {
    this.#hooks = hooks
  }

  get waiting (): number {
    return this.#heap.length
  }

  at (atMs: number, label: string, run: () => void): Task {
    const event: Event = { atMs: Math.max(atMs, this.nowMs), number: this.#numbers++, label, run }
    this.#push(event)
    return {
      cancel: () => {
        event.run = undefined
      }
    }
  }

  after (delayMs: number, label: string, run: () => void): Task {
    return this.at(dueMs(this.nowMs, delayMs), label, run)
  }

  /**
   * Resolves after the given time. This is for code outside the simulated processes; code inside a
   * process uses the timers of that process.
   */
  sleep (forMs: number, label = 'sleep'): Promise<void> {
    return new Promise(resolve => {
      this.after(forMs, label, resolve)
    })
  }

  /**
   * Runs events until `done` returns true, which is checked between events. Rejects if an event or
   * a hook throws.
   */
  run (done: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      let left = EVENTS_PER_TURN
      let first = true
      const next = (): void => {
        try {
          if (!first) this.#hooks.afterEvent()
          first = false
          if (done() || !this.#runNext()) {
            resolve()
            return
          }
        } catch (error) {
          reject(error instanceof Error ? error : new Error(String(error)))
          return
        }
        if (--left > 0) queueMicrotask(() => process.nextTick(next))
        else {
          left = EVENTS_PER_TURN
          setImmediate(next)
        }
      }
      // Start in a new tick, so that promises from before the run have settled too.
      process.nextTick(next)
    })
  }

  #runNext (): boolean {
    for (;;) {
      const event = this.#pop()
      if (event === undefined) return false
      const { run } = event
      if (run === undefined) continue
      this.#atOnce = event.atMs > this.nowMs ? 0 : this.#atOnce + 1
      if (this.#atOnce > MAX_EVENTS_AT_ONCE) {
        throw new Error(
          `time stands still at ${this.nowMs} virtual ms, where "${event.label}" happens again ` +
            'and again'
        )
      }
      this.nowMs = event.atMs
      this.count++
      this.#hooks.onEvent(event.atMs, event.label)
      run()
      return true
    }
  }

  #push (event: Event): void {
    const heap = this.#heap
    let at = heap.length
    heap.push(event)
    while (at > 0) {
      const parent = (at - 1) >> 1
      if (!isBefore(event, heap[parent] as Event)) break
      heap[at] = heap[parent] as Event
      at = parent
    }
    heap[at] = event
  }

  #pop (): Event | undefined {
    const heap = this.#heap
    const [top] = heap
    const last = heap.pop()
    if (last === undefined || heap.length === 0) return top
    let at = 0
    for (;;) {
      let child = at * 2 + 1
      if (child >= heap.length) break
      if (child + 1 < heap.length && isBefore(heap[child + 1] as Event, heap[child] as Event)) {
        child++
      }
      if (!isBefore(heap[child] as Event, last)) break
      heap[at] = heap[child] as Event
      at = child
    }
    heap[at] = last
    return top
  }
}

function isBefore (a: Event, b: Event): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.number < b.number)
}

/*
 * A simulated process is one incarnation of a program on a machine. The program gets time, timers
 * and randomness only through the ports created here. So after a crash its timers and messages
 * never arrive, and after a pause they arrive late, all at once. A suspension is a pause that also
 * stops the monotonic clock and the timers, so only the wall clock reveals it.
 *
 *   running --pause--> paused --resume--> running
 *      |                  |
 *      +------crash-------+--> dead (a restart is a new process on the same machine)
 */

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
      starts: number,
      scheduler: Scheduler,
      clock: Clock,
      random: SimRandom,
      /** The work that each read of the monotonic clock represents, in milliseconds. */
      clockReadMs: () => number,
      onRun: (process: SimProcess) => void
    }
  ) {
    const { machine, starts, scheduler, clock, random, clockReadMs, onRun } = options
    this.label = `${machine}#${starts}`
    this.#scheduler = scheduler
    this.#onRun = onRun
    const label = `timer ${this.label}`
    this.ports = {
      clock: {
        wallMs: () => clock.wallMs(),
        monotonicMs: () => {
          this.#shownMs = Math.max(this.#shownMs, clock.monotonicMs() + this.#worked(clockReadMs()))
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
