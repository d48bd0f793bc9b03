/**
 * Flushing a cache: when buffered writes are logged and published to the other replicas.
 *
 * If a writer waits, the flush runs without a delay (`hurry`). Other work is flushed at once after
 * an idle period, and otherwise one interval after the last flush. The longer a flush takes, the
 * longer the next one is delayed, so under load batches grow in size instead of in number.
 *
 *   soon() --interval, or backoff--> flush --the time slice ends--> the rest, in the next slice
 *                                      |
 *                                      +--complete--> the next soon()
 *
 * Each part of a flush has its own time budget. Otherwise reads that use up every time slice would
 * starve it.
 */
import type { Meter } from '../../engine/base/meters.js'
import type { Timer } from '../../engine/ports.js'
import { timeSlicerOf, TURN_BUDGET_MS } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { isInSync } from '../membership/phases.js'
import type { Acks } from './acks.js'
import type { Outbox } from './outbox.js'

/**
 * Flushes until `isOver` says that the time slice has ended. Partial work must take effect, because
 * under load there is always more.
 * @returns whether everything was flushed
 */
export type FlushSome = (isOver: () => boolean) => boolean

/** The pause after a flush is this many times as long as the flush took. */
export const FLUSH_PAUSE_FACTOR = 10

/**
 * The pause after a flush. It bounds the share of time spent flushing, and its cap bounds the
 * latency.
 */
function flushPauseMs (tookMs: number): number {
  return Math.min(intervals.maxFlushPauseMs, tookMs * FLUSH_PAUSE_FACTOR)
}

/**
 * Writers may keep a program's `flush` from finishing. After this long, it does the remainder at
 * once.
 */
export const MAX_SPREAD_FLUSH_MS = 2000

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
   * Like `now`, but a long flush yields between time slices, for up to MAX_SPREAD_FLUSH_MS.
   * @returns undefined if one time slice was enough
   */
  inSlices (): Promise<void> | undefined {
    return this.#runPart() ? undefined : this.#runRest()
  }

  async #runRest (): Promise<void> {
    const { ports, ports: { clock } } = this.#context
    const untilMs = clock.monotonicMs() + MAX_SPREAD_FLUSH_MS
    while (clock.monotonicMs() < untilMs) {
      await timeSlicerOf(ports).next()
      if (this.#closed || this.#runPart()) return
    }
    this.now()
  }

  #runPart (): boolean {
    const { clock } = this.#context.ports
    const endMs = clock.monotonicMs() + TURN_BUDGET_MS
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

/*
 * One flush: it logs the buffered writes, publishes them, and records for the waiting writers which
 * batch has their writes.
 */

export interface LogAndPublishParts {
  readonly shards: Pick<ShardSet, 'flush' | 'isLogged'>
  readonly outbox: Outbox
  readonly acks: Pick<Acks, 'wanted' | 'published'>
}

/**
 * Publishes whatever was logged, even if more remains, because under load there is always more.
 * @param isOver is checked after each shard. If it is true, the rest is left to the next call
 * @returns whether everything was logged that can be
 */
export function logAndPublish (
  { shards, outbox, acks }: LogAndPublishParts,
  isOver: () => boolean
): boolean {
  const isComplete = shards.flush(isOver)
  // A write that is not logged yet is in no batch: its writer waits for a later one.
  const isLogged = (shard: number): boolean => shards.isLogged(shard)
  for (const [group, sequence] of outbox.publish([...acks.wanted(isLogged)])) {
    acks.published(group, sequence)
  }
  return isComplete
}

/*
 * Sends a heartbeat as soon as a placement group that is not in sync has logged its first writes.
 * If no store has had the whole group yet, a store that last reported having nothing is not waited
 * for after a crash (SPEC R22). The heartbeat is sent in the tick that logged the writes, and so
 * before any of them is acknowledged as durable.
 */

export class FirstWrites {
  readonly #context: CacheContext
  readonly #held: Pick<HeldGroups, 'phase'>
  /** The groups whose first writes were announced. A group is removed when it is taken again. */
  readonly #announced = new Set<number>()
  #isDue = false

  constructor (context: CacheContext, held: Pick<HeldGroups, 'phase' | 'listen'>) {
    this.#context = context
    this.#held = held
    held.listen({
      taken: group => this.#announced.delete(group),
      dropped: () => {},
      synced: () => {}
    })
  }

  /** Call this when local writes were logged in a shard. */
  logged (shard: number): void {
    const { topology, membership, subjects, onEvent } = this.#context
    const group = topology.groupOf(shard)
    if (this.#announced.has(group) || isInSync(this.#held.phase(group))) return
    this.#announced.add(group)
    if (this.#isDue) return
    this.#isDue = true
    // Wait for the running flush to end, so that its groups share one heartbeat.
    Promise.resolve().then(() => {
      this.#isDue = false
      membership.heartbeatNow()
    }).catch((error: unknown) => {
      onEvent({ type: 'handler-failed', subject: subjects.heartbeats, error })
    })
  }
}
