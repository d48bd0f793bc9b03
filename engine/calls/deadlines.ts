/**
 * Timeouts for many operations at once. Operations with the same timeout expire in the order in
 * which they began, so one timer serves them all. A write costs one list node and no timer.
 */
import type { Clock, Timer, Timers } from '../ports.js'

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
