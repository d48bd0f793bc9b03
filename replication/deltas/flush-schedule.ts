/**
 * When a cache is flushed. A writer who waits gets its flush without a timer (`hurry`). Other work
 * is flushed at once after quiet, else an interval after the last flush. The longer
 * a flush takes, the longer the next one is put off, so under load batches grow instead of their
 * number.
 *
 *   soon() --interval, or rest--> flush --the turn of the event loop is over--> the rest of it, in
 *                                   |                                           the next turn
 *                                   +--whole--> the next soon()
 *
 * Each part has a turn's time of its own: reads that use their turns up would leave it none.
 */
import type { Meter } from '../../engine/calls/meters.js'
import type { Timer } from '../../engine/ports.js'
import { flushPauseMs, intervals } from '../../engine/timing.js'
import { timeSlicerOf } from '../../engine/turns.js'
import type { CacheContext } from '../contexts.js'

/**
 * Flushes until `isOver` says that the time slice has ended. Partial work must take effect, because
 * under load there is always more.
 * @returns whether everything was flushed
 */
export type FlushSome = (isOver: () => boolean) => boolean

export class FlushSchedule {
  readonly #context: Pick<CacheContext, 'ports' | 'timing'>
  readonly #flush: FlushSome
  readonly #meter: Meter | undefined
  #timer: Timer | undefined
  #dueMs = Infinity
  /** The time that the running flush has taken so far, over all its time slices. */
  #tookMs = 0
  #backoffEndsMs = -Infinity
  #isHurried = false
  #running = false
  #closed = false

  constructor (context: Pick<CacheContext, 'ports' | 'timing'>, flush: FlushSome, meter?: Meter) {
    this.#meter = meter
    this.#context = context
    this.#flush = flush
  }

  /**
   * Whether a flush is running. It publishes the deltas that it logs, so they need no further
   * flush.
   */
  get running (): boolean {
    return this.#running
  }

  /** Schedules a flush. */
  soon (): void {
    if (this.#timer !== undefined) return
    const { ports: { clock }, timing } = this.#context
    const nowMs = clock.monotonicMs()
    this.#arm(Math.max(0, this.#backoffEndsMs - nowMs))
    // An early flush is not due earlier, so a loop of awaited writes need not yield sooner for it.
    this.#dueMs = Math.max(this.#dueMs, nowMs + timing.flushIntervalMs)
  }

  /**
   * Schedules a flush that a writer waits for. It runs as soon as the store can begin a commit, so
   * the writes that arrive during one commit share the next (group commit).
   * @param committing resolves when the running commit has ended; undefined if there is none
   */
  hurry (committing: Promise<unknown> | undefined): void {
    if (this.#isHurried) return
    this.#isHurried = true
    if (committing === undefined) return this.#arm(0)
    this.soon() // peers should not wait for a slow disk
    void committing.then(() => this.#isHurried && this.#arm(0))
  }

  #arm (delayMs: number): void {
    this.#disarm()
    if (this.#closed) return
    const { clock, timers } = this.#context.ports
    this.#timer = timers.after(delayMs, () => this.#runPart())
    this.#dueMs = clock.monotonicMs() + delayMs
  }

  /** When the next flush becomes overdue, on the monotonic clock. Infinity if none is scheduled. */
  get dueMs (): number {
    return this.#dueMs
  }

  /** Flushes everything without waiting any longer. @throws what the flush throws */
  now (): void {
    this.#run(() => false)
  }

  /**
   * Like `now`, but a long flush yields between time slices, for up to intervals.maxSpreadFlushMs.
   * @returns undefined if one time slice was enough
   */
  inTurns (): Promise<void> | undefined {
    return this.#runPart() ? undefined : this.#runRest()
  }

  async #runRest (): Promise<void> {
    const { ports, ports: { clock } } = this.#context
    const untilMs = clock.monotonicMs() + intervals.maxSpreadFlushMs
    while (clock.monotonicMs() < untilMs) {
      await timeSlicerOf(ports).next()
      if (this.#closed || this.#runPart()) return
    }
    this.now()
  }

  #runPart (): boolean {
    const { clock } = this.#context.ports
    const endMs = clock.monotonicMs() + intervals.turnBudgetMs
    return this.#run(() => clock.monotonicMs() >= endMs)
  }

  #run (isOver: () => boolean): boolean {
    const { ports: { clock }, timing } = this.#context
    const startedMs = clock.monotonicMs()
    this.#disarm()
    // starts the time slice, so later work gets only the rest
    timeSlicerOf(this.#context.ports).isOver()
    this.#running = true
    this.#isHurried = false
    let isComplete = true // a flush that throws counts as complete
    try {
      isComplete = this.#flush(isOver)
    } finally {
      this.#running = false
      this.#tookMs += clock.monotonicMs() - startedMs
      if (isComplete) {
        const backoffMs = Math.max(timing.flushIntervalMs, flushPauseMs(this.#tookMs))
        this.#backoffEndsMs = clock.monotonicMs() + backoffMs
        this.#meter?.add(this.#tookMs)
        this.#tookMs = 0
        // the flush itself has scheduled the next one
        if (this.#timer !== undefined) this.#arm(backoffMs)
      } else this.#arm(0)
    }
    return isComplete
  }

  #disarm (): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#dueMs = Infinity
  }

  close (): void {
    this.#closed = true
    this.#disarm()
  }
}
