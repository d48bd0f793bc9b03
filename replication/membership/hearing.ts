/**
 * The queue of membership work, and the detection of stalls in this process.
 *
 * Hundreds of heartbeats can arrive at once in reply to a hello, and many nodes fall silent
 * together if the network breaks. So this work is spread over time slices. It has its own budget,
 * because a node that is busy with reads must not declare others failed (SPEC B6).
 *
 * A process that was stalled (suspended, collecting garbage, or busy) wakes up with overdue timers
 * and unread heartbeats. So silence is checked only after everything that the network had for this
 * process has been read (SPEC R15). A flush ensures that, because its reply arrives behind all of
 * it.
 *
 * Heartbeats that arrive after a gap are suspect until a flush completes, whether the process or
 * its link was stalled. The connection may have broken long ago, and they may predate that (SPEC
 * R19). A node receives its own heartbeats, so no peer can cause such a gap.
 */
import { elapsedWithSuspendMs, type Ports } from '../../engine/ports.js'
import { settledWithin } from '../../engine/base/settled-within.js'
import { recentlySeenMs, intervals, sweepIntervalMs, type Pace } from '../../engine/timing.js'
import { TimeSlicer } from '../../engine/turns.js'
import type { Transport } from '../transport/transport.js'

export interface HeartbeatQueueOptions {
  readonly transport: Pick<Transport, 'flush'>
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  /** The heartbeat interval and failure timeout that currently apply. */
  readonly pace: () => Pace
  /** The most queued tasks. If the queue is full, a new task runs at once. */
  readonly maxWaiting: number
  /**
   * Called before the first heartbeat after a gap longer than the failure timeout, with the time at
   * which the last one arrived (elapsedWithSuspendMs).
   */
  readonly onWake: (sinceMs: number) => void
  /** Receives exceptions thrown by tasks and callbacks. */
  readonly onFailure: (error: unknown) => void
}

export class HeartbeatQueue {
  readonly #options: HeartbeatQueueOptions
  readonly #turns: TimeSlicer
  /** The queued tasks in order, each with the time at which it was queued (monotonic clock). */
  readonly #waiting = new Map<() => void, number>()
  /** Incremented to cancel all queued tasks. */
  #drops = 0
  /** When the last heartbeat arrived, or the connection came back (elapsedWithSuspendMs). */
  #arrivedMs: number
  /**
   * Set after a gap in the heartbeats, until a flush completes. `sinceMs` is the start of the gap.
   */
  #gap: { readonly sinceMs: number, isAsked: boolean } | undefined
  /** Whether that gap was longer than the failure timeout. */
  #hasWoken = false
  /** The total length of the past periods without any heartbeat. */
  #deafMs = 0
  #isCatchingUp = false
  #closed = false

  constructor (options: HeartbeatQueueOptions) {
    this.#options = options
    this.#turns = new TimeSlicer(options.ports)
    this.#arrivedMs = elapsedWithSuspendMs(options.ports.clock)
  }

  /** Notes that a heartbeat has arrived, and queues the work for it. */
  arrived (work: () => void): void {
    const sinceMs = this.#arrivedMs
    const wasDeaf = this.isDeaf
    this.#detectGap()
    if (wasDeaf) {
      this.#hasWoken = true
      this.#deafMs += this.#arrivedMs - sinceMs
      this.#options.onWake(sinceMs)
    }
    this.take(work)
  }

  /**
   * The total time during which this node received nothing: it had no connection, or not even its
   * own heartbeats arrived for longer than the failure timeout. This time does not count towards
   * the absence of a store (SPEC R22).
   */
  get deafMs (): number {
    return this.#deafMs + (this.isDeaf ? elapsedWithSuspendMs(this.#options.ports.clock) - this.#arrivedMs : 0)
  }

  get arrivedMs (): number {
    return this.#arrivedMs
  }

  /** Whether no heartbeat has come for longer than the failure timeout. */
  get isDeaf (): boolean {
    const { ports: { clock }, pace } = this.#options
    return elapsedWithSuspendMs(clock) - this.#arrivedMs > pace().failureTimeoutMs
  }

  /**
   * Whether the heartbeats being read now may have been queued for longer than the failure timeout.
   */
  get isWaking (): boolean {
    return this.#hasWoken && this.#gap !== undefined
  }

  /** How long those heartbeats may have been queued. 0 unless `isWaking`. */
  get waitedMs (): number {
    const sinceMs = this.isWaking ? this.#gap?.sinceMs : undefined
    return sinceMs === undefined ? 0 : elapsedWithSuspendMs(this.#options.ports.clock) - sinceMs
  }

  #detectGap (): void {
    const pace = this.#options.pace()
    const nowMs = elapsedWithSuspendMs(this.#options.ports.clock)
    if (nowMs - this.#arrivedMs > recentlySeenMs(pace)) {
      this.#hasWoken = this.isWaking
      this.#gap = { sinceMs: this.#gap?.sinceMs ?? this.#arrivedMs, isAsked: false }
    }
    this.#arrivedMs = nowMs
    const gap = this.#gap
    if (gap === undefined || gap.isAsked) return
    gap.isAsked = true
    this.afterAll(sweepIntervalMs(pace), hasAnswered => {
      gap.isAsked = false
      if (hasAnswered && this.#gap === gap) this.#gap = undefined
    })
  }

  /**
   * Call this after a reconnect. If heartbeats are suspect, the queued tasks are dropped. That is
   * safe, because heartbeats may be lost anyway, and the next sweep repeats the rest.
   * @returns the time since which all received heartbeats may be stale (elapsedWithSuspendMs);
   *   Infinity if none is
   */
  dropDoubted (): number {
    const { sinceMs = Infinity } = this.#gap ?? {}
    if (this.#gap !== undefined) this.#drops++
    this.#gap = undefined
    const nowMs = elapsedWithSuspendMs(this.#options.ports.clock)
    this.#deafMs += nowMs - this.#arrivedMs
    this.#arrivedMs = nowMs
    return sinceMs
  }

  /** Runs a task at once, or in order in the first time slice that has time left. */
  take (work: () => void): void {
    const { maxWaiting, ports: { clock }, onFailure } = this.#options
    if (this.#waiting.size >= maxWaiting) {
      work()
      return
    }
    const drops = this.#drops
    const once = (): void => {
      if (this.#waiting.delete(once) && !this.#closed && drops === this.#drops) work()
    }
    this.#waiting.set(once, clock.monotonicMs())
    void this.#turns.run(() => {
      if (!this.#waiting.has(once)) return // it was overdue, and has already run
      once()
      this.takeOverdue()
    }).catch(onFailure)
  }

  /**
   * Runs tasks that have waited for a heartbeat interval. On a busy node, heartbeats may arrive
   * faster than time slices, and a slice may have time for only one.
   */
  takeOverdue (): void {
    const { ports: { clock }, pace } = this.#options
    let left = intervals.overdueBeatsAtOnce
    for (const [once, sinceMs] of this.#waiting) {
      if (left-- === 0 || clock.monotonicMs() - sinceMs < pace().heartbeatMs) return
      once()
    }
  }

  /**
   * Calls back once all that has arrived is processed, or after `timeoutMs` if the network does not
   * reply. Further calls are ignored while one is pending.
   * @param call receives whether the network replied
   */
  caughtUp (timeoutMs: number, call: (hasAnswered: boolean) => void): void {
    if (this.#isCatchingUp) return
    this.#isCatchingUp = true
    this.afterAll(timeoutMs, hasAnswered => {
      this.#isCatchingUp = false
      call(hasAnswered)
    })
  }

  /** Like caughtUp, but no call is ignored. */
  afterAll (timeoutMs: number, call: (hasAnswered: boolean) => void): void {
    void this.readAll(timeoutMs).then(hasAnswered => {
      if (!this.#closed) call(hasAnswered)
    }).catch(this.#options.onFailure)
  }

  /**
   * Resolves once all that has arrived is processed. It waits at most `timeoutMs` for the network
   * to reply. If the wait took twice that long, it starts again, because the process was stalled
   * and more has arrived.
   * @returns whether the network replied in time
   */
  async readAll (timeoutMs: number): Promise<boolean> {
    const { clock } = this.#options.ports
    for (let tries = 1;; tries++) {
      const askedMs = elapsedWithSuspendMs(clock)
      const hasAnswered = await this.#readOnce(timeoutMs)
      const wasStalled = elapsedWithSuspendMs(clock) - askedMs > 2 * timeoutMs
      if (!wasStalled || this.#closed || tries === intervals.hearingTries) return hasAnswered
    }
  }

  async #readOnce (timeoutMs: number): Promise<boolean> {
    const { transport, ports: { timers } } = this.#options
    let hasAnswered = false
    const flushed = async (): Promise<void> => {
      await transport.flush()
      hasAnswered = true
    }
    await settledWithin(flushed(), timers, timeoutMs)
    // Read this now: a later reply may follow heartbeats that are queued behind this call.
    const wasInTime = hasAnswered
    await this.#turns.run(() => {}) // waits for the queued tasks
    return wasInTime
  }

  close (): void {
    this.#closed = true
  }
}
