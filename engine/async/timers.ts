/**
 * Sleeps, timeouts, lingering and throttling. All of them use the injected clock and timers, so
 * they also run in simulated time.
 */
import type { Clock, Ports, Timer, Timers } from '../ports.js'
import { intervals } from '../timing.js'

export function pause (timers: Timers, forMs: number): Promise<void> {
  return new Promise(resolve => {
    timers.after(forMs, resolve)
  })
}

/**
 * Waits up to `timeoutMs` for a promise. It never rejects, and a late rejection counts as handled.
 * @returns whether the promise was fulfilled or rejected in time
 */
export function settledWithin (
  promise: Promise<unknown>,
  timers: Timers,
  timeoutMs: number
): Promise<boolean> {
  return new Promise(resolve => {
    const timer = timers.after(timeoutMs, () => resolve(false))
    const settled = (): void => {
      timer.cancel()
      resolve(true)
    }
    promise.then(settled, settled)
  })
}

/*
 * Timeouts for many operations at once. Operations with the same timeout expire in the order in
 * which they began, so one timer serves them all. A write costs one list node and no timer.
 */

export interface Expiring {
  /** On the monotonic clock. */
  readonly deadlineMs: number
  expire(): void
}

/** A linked list of the deadlines with one timeout, in order of expiry. */
interface DeadlineQueue {
  first: Deadline | undefined
  last: Deadline | undefined
  timer: Timer | undefined
  readonly end: () => void
}

class Deadline implements Timer {
  #queue: DeadlineQueue | undefined
  #previous: Deadline | undefined
  #next: Deadline | undefined

  constructor (queue: DeadlineQueue, readonly expiring: Expiring) {
    this.#queue = queue
    this.#previous = queue.last
    if (queue.last === undefined) queue.first = this
    else queue.last.#next = this
    queue.last = this
  }

  cancel (): void {
    const queue = this.#queue
    if (queue === undefined) return
    if (this.#previous === undefined) queue.first = this.#next
    else this.#previous.#next = this.#next
    if (this.#next === undefined) queue.last = this.#previous
    else this.#next.#previous = this.#previous
    this.#queue = this.#previous = this.#next = undefined
    if (queue.first === undefined) queue.end()
  }
}

export class Deadlines {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #timers: Timers
  readonly #queues = new Map<number, DeadlineQueue>()

  constructor (
    { clock, timers }: { readonly clock: Pick<Clock, 'monotonicMs'>, readonly timers: Timers }
  ) {
    this.#clock = clock
    this.#timers = timers
  }

  /**
   * @param expire is called once, after `delayMs`
   * @returns a function that cancels the deadline. Calling it again or after expiry does nothing
   */
  after (delayMs: number, expire: () => void): () => void {
    const deadline = this.watch(delayMs, {
      deadlineMs: this.#clock.monotonicMs() + delayMs,
      expire
    })
    return () => deadline.cancel()
  }

  /** Like `after`, for a caller that has just computed its deadline from `delayMs`. */
  watch (delayMs: number, expiring: Expiring): Timer {
    return new Deadline(this.#queues.get(delayMs) ?? this.#begin(delayMs), expiring)
  }

  #begin (delayMs: number): DeadlineQueue {
    const queue: DeadlineQueue = {
      first: undefined,
      last: undefined,
      timer: this.#timers.after(delayMs, () => this.#due(queue)),
      end: () => {
        queue.timer?.cancel()
        this.#queues.delete(delayMs)
      }
    }
    this.#queues.set(delayMs, queue)
    return queue
  }

  /**
   * The deadline that set the timer may have been cancelled. The timer is then set for the next.
   */
  #due (queue: DeadlineQueue): void {
    queue.timer = undefined
    const nowMs = this.#clock.monotonicMs()
    while (queue.first !== undefined) {
      const { expiring } = queue.first
      if (expiring.deadlineMs > nowMs) {
        queue.timer = this.#timers.after(expiring.deadlineMs - nowMs, () => this.#due(queue))
        return
      }
      queue.first.cancel()
      expiring.expire()
    }
  }
}

/*
 * An adaptive linger: items are sent at once after an idle period, and in batches under load.
 *
 * The pause after a run grows with the number of items in that run, so a few items hardly wait.
 * Many items lengthen the pause, in which still more accumulate, until it reaches the full
 * interval. Timers count whole milliseconds, so the fraction of a pause is carried over to the next
 * one.
 */

/** A message with this many items is followed by a linger of the whole interval (lingerMs). */
const LARGE_BATCH_ITEMS = 128
/** Fewer items count as this many, so that an interval has at most 16 messages. */
const SMALL_BATCH_ITEMS = 8
/**
 * The most by which a small batch shortens the linger, since a long interval was set in order to
 * save messages.
 */
const MAX_PAUSE_CUT_MS = 10

/** The linger time after a batch of `count` items was sent (engine/async/timers.ts). */
function lingerMs (intervalMs: number, count: number): number {
  const share = Math.min(1, Math.max(SMALL_BATCH_ITEMS, count) / LARGE_BATCH_ITEMS)
  return intervalMs - Math.min(intervalMs, MAX_PAUSE_CUT_MS) * (1 - share)
}

export class Linger {
  readonly #ports: Pick<Ports, 'clock' | 'timers'>
  readonly #intervalMs: number
  readonly #run: () => void
  #timer: Timer | undefined
  #isHurried = false
  #count = 0
  #pauseEndsMs = 0

  /** @param intervalMs the longest that an item waits */
  constructor (ports: Pick<Ports, 'clock' | 'timers'>, intervalMs: number, run: () => void) {
    this.#ports = ports
    this.#intervalMs = intervalMs
    this.#run = run
    this.#pause()
  }

  /** Counts one more waiting item. All items of one event loop iteration share a run. */
  add (): void {
    this.#count++
    if (this.#timer !== undefined) return
    this.#arm(Math.max(0, Math.floor(this.#pauseEndsMs - this.#ports.clock.monotonicMs())))
  }

  /** Ends the pause. */
  hurry (): void {
    if (this.#isHurried) return // otherwise each call would postpone the run again
    this.cancel()
    this.#isHurried = true
    this.#arm(0)
  }

  cancel (): void {
    this.#timer?.cancel()
  }

  #arm (delayMs: number): void {
    this.#timer = this.#ports.timers.after(delayMs, () => {
      this.#timer = undefined
      this.#isHurried = false
      this.#pause()
      this.#run()
    })
  }

  #pause (): void {
    const nowMs = this.#ports.clock.monotonicMs()
    const owedMs = Math.min(1, Math.max(0, this.#pauseEndsMs - nowMs))
    const pauseMs = owedMs + lingerMs(this.#intervalMs, this.#count)
    this.#pauseEndsMs = nowMs + Math.min(this.#intervalMs, pauseMs)
    this.#count = 0
  }
}

/*
 * Counts events that may occur thousands of times per second, and reports the count at most once
 * per second. Reporting each event would flood the log.
 */

export class ThrottledCounter {
  readonly #timers: Timers
  readonly #report: (count: number) => void
  #count = 0
  #timer: Timer | undefined
  #closed = false

  /** @param report is called with the count, within a second of the first event */
  constructor (timers: Timers, report: (count: number) => void) {
    this.#timers = timers
    this.#report = report
  }

  add (): void {
    if (this.#closed) return
    this.#count++
    this.#timer ??= this.#timers.after(intervals.tallyMs, () => this.#flush())
  }

  #flush (): void {
    const count = this.#count
    this.#count = 0
    this.#timer = undefined
    this.#report(count)
  }

  /** Reports the outstanding count at once, and ignores later events. */
  close (): void {
    this.#closed = true
    this.#timer?.cancel()
    if (this.#count > 0) this.#flush()
  }
}
