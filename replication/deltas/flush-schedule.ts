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
import { flushRestMs, intervals } from '../../engine/timing.js'
import { turnsOf } from '../../engine/turns.js'
import type { CacheContext } from '../contexts.js'

/**
 * Flushes until `isOver` says that others should have their turn. The work until then counts: under
 * load there is always more. @returns whether that was all
 */
export type FlushSome = (isOver: () => boolean) => boolean

export class FlushSchedule {
  readonly #context: Pick<CacheContext, 'ports' | 'timing'>
  readonly #flush: FlushSome
  readonly #meter: Meter | undefined
  #timer: Timer | undefined
  #dueMs = Infinity
  /** The time that the flush under way has taken so far, over its turns. */
  #tookMs = 0
  #restEndsMs = -Infinity
  #isHurried = false
  #running = false
  #closed = false

  constructor (context: Pick<CacheContext, 'ports' | 'timing'>, flush: FlushSome, meter?: Meter) {
    this.#meter = meter
    this.#context = context
    this.#flush = flush
  }

  /** A flush is under way: it also publishes the deltas that it logs itself. */
  get running (): boolean {
    return this.#running
  }

  /** Something waits to be flushed. */
  soon (): void {
    if (this.#timer !== undefined) return
    const { ports: { clock }, timing } = this.#context
    const nowMs = clock.monotonicMs()
    this.#arm(Math.max(0, this.#restEndsMs - nowMs))
    // A loop of awaited writes need not give way sooner for a flush that comes early.
    this.#dueMs = Math.max(this.#dueMs, nowMs + timing.flushIntervalMs)
  }

  /**
   * A writer waits for the flush. It comes as soon as the store could begin a commit for it, so
   * the writes that arrive during one commit share the next (group commit).
   * @param committing resolves when the running commit has ended; undefined if there is none
   */
  hurry (committing: Promise<unknown> | undefined): void {
    if (this.#isHurried) return
    this.#isHurried = true
    if (committing === undefined) return this.#arm(0)
    this.soon() // peers do not wait for a slow disk
    void committing.then(() => this.#isHurried && this.#arm(0))
  }

  #arm (delayMs: number): void {
    this.#disarm()
    if (this.#closed) return
    const { clock, timers } = this.#context.ports
    this.#timer = timers.after(delayMs, () => this.#runPart())
    this.#dueMs = clock.monotonicMs() + delayMs
  }

  /** When the next flush is late, on the monotonic clock; Infinity when nothing waits for it. */
  get dueMs (): number {
    return this.#dueMs
  }

  /** Flushes everything without waiting any longer. @throws what the flush throws */
  now (): void {
    this.#run(() => false)
  }

  /**
   * As now, but a long flush lets others have their turns, for intervals.maxSpreadFlushMs.
   * @returns undefined where one turn was enough
   */
  inTurns (): Promise<void> | undefined {
    return this.#runPart() ? undefined : this.#runRest()
  }

  async #runRest (): Promise<void> {
    const { ports, ports: { clock } } = this.#context
    const untilMs = clock.monotonicMs() + intervals.maxSpreadFlushMs
    while (clock.monotonicMs() < untilMs) {
      await turnsOf(ports).next()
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
    turnsOf(this.#context.ports).isOver() // what follows in this turn has the rest of it
    this.#running = true
    this.#isHurried = false
    let isWhole = true // one that throws as well
    try {
      isWhole = this.#flush(isOver)
    } finally {
      this.#running = false
      this.#tookMs += clock.monotonicMs() - startedMs
      if (isWhole) {
        const restMs = Math.max(timing.flushIntervalMs, flushRestMs(this.#tookMs))
        this.#restEndsMs = clock.monotonicMs() + restMs
        this.#meter?.add(this.#tookMs)
        this.#tookMs = 0
        if (this.#timer !== undefined) this.#arm(restMs) // the flush itself has asked for the next
      } else this.#arm(0)
    }
    return isWhole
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
