/**
 * Everything that the network has told a process of others, until the process has taken it in.
 *
 * Heartbeats answer a hello, so those of hundreds of nodes arrive at one time, and many nodes fall
 * silent together where a network breaks. The work on them is shared out among turns of the event
 * loop. It has a budget of its own there: a node that is busy with reads must not take others for
 * gone (SPEC B6).
 *
 * A process that stood still (suspended, collected, busy) wakes to timers that are long due and to
 * heartbeats that it has not read yet. So silence is judged only after everything that the network
 * had for this process has been read (SPEC R15): a flush is answered behind all of it.
 *
 * Heartbeats that come after a time without any are in doubt until a flush is answered, whether the
 * process stood still or its link: the connection may have broken long ago, and they are then of
 * before that (SPEC R19). A node hears its own heartbeats, so no peer can cause such a time.
 */
import { goneByMs, type Ports } from '../../engine/ports.js'
import { settledWithin } from '../../engine/base/settled-within.js'
import { heardLatelyMs, intervals, sweepIntervalMs, type Pace } from '../../engine/timing.js'
import { Turns } from '../../engine/turns.js'
import type { Transport } from '../transport/transport.js'

export interface HearingOptions {
  readonly transport: Pick<Transport, 'flush'>
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  /** By which nodes are judged now. */
  readonly pace: () => Pace
  /** Pieces of work that wait: one more is done at once. */
  readonly maxWaiting: number
  /**
   * Is told before the first heartbeat after none for longer than the failure timeout, and when the
   * last one had arrived (goneByMs).
   */
  readonly onWake: (sinceMs: number) => void
  /** Is told what work or a call back threw. */
  readonly onFailure: (error: unknown) => void
}

export class Hearing {
  readonly #options: HearingOptions
  readonly #turns: Turns
  /** The work that waits, in its order, and since when on the monotonic clock. */
  readonly #waiting = new Map<() => void, number>()
  /** How often the work that waited was dropped. */
  #drops = 0
  /** When the last heartbeat arrived, or the connection came back (goneByMs). */
  #arrivedMs: number
  /** Since when none had arrived, until the network has answered after that. */
  #doubt: { readonly sinceMs: number, isAsked: boolean } | undefined
  /** Whether that was for longer than the failure timeout. */
  #hasWoken = false
  /** The times without any heartbeat that are over. */
  #deafMs = 0
  #isCatchingUp = false
  #closed = false

  constructor (options: HearingOptions) {
    this.#options = options
    this.#turns = new Turns(options.ports)
    this.#arrivedMs = goneByMs(options.ports.clock)
  }

  /** A heartbeat has arrived: the work on it is taken as any other. */
  arrived (work: () => void): void {
    const sinceMs = this.#arrivedMs
    const wasDeaf = this.isDeaf
    this.#doubtIfLate()
    if (wasDeaf) {
      this.#hasWoken = true
      this.#deafMs += this.#arrivedMs - sinceMs
      this.#options.onWake(sinceMs)
    }
    this.take(work)
  }

  /**
   * For how long in all this node could hear nobody: it had no connection, or not even its own
   * heartbeats came for longer than the failure timeout. That time is no absence (SPEC R22).
   */
  get deafMs (): number {
    return this.#deafMs + (this.isDeaf ? goneByMs(this.#options.ports.clock) - this.#arrivedMs : 0)
  }

  get arrivedMs (): number {
    return this.#arrivedMs
  }

  /** Whether no heartbeat has come for longer than the failure timeout. */
  get isDeaf (): boolean {
    const { ports: { clock }, pace } = this.#options
    return goneByMs(clock) - this.#arrivedMs > pace().failureTimeoutMs
  }

  /** Whether heartbeats that are read now may have waited for longer than the failure timeout. */
  get isWaking (): boolean {
    return this.#hasWoken && this.#doubt !== undefined
  }

  /** How long they may have waited then; else 0. */
  get waitedMs (): number {
    const sinceMs = this.isWaking ? this.#doubt?.sinceMs : undefined
    return sinceMs === undefined ? 0 : goneByMs(this.#options.ports.clock) - sinceMs
  }

  #doubtIfLate (): void {
    const pace = this.#options.pace()
    const nowMs = goneByMs(this.#options.ports.clock)
    if (nowMs - this.#arrivedMs > heardLatelyMs(pace)) {
      this.#hasWoken = this.isWaking
      this.#doubt = { sinceMs: this.#doubt?.sinceMs ?? this.#arrivedMs, isAsked: false }
    }
    this.#arrivedMs = nowMs
    const doubt = this.#doubt
    if (doubt === undefined || doubt.isAsked) return
    doubt.isAsked = true
    this.afterAll(sweepIntervalMs(pace), hasAnswered => {
      doubt.isAsked = false
      if (hasAnswered && this.#doubt === doubt) this.#doubt = undefined
    })
  }

  /**
   * The connection had broken. Where anything is in doubt, the work that waits is not done:
   * heartbeats may get lost, and the next sweep comes.
   * @returns since when all that was heard may be old (goneByMs); Infinity where nothing is
   */
  dropDoubted (): number {
    const { sinceMs = Infinity } = this.#doubt ?? {}
    if (this.#doubt !== undefined) this.#drops++
    this.#doubt = undefined
    const nowMs = goneByMs(this.#options.ports.clock)
    this.#deafMs += nowMs - this.#arrivedMs
    this.#arrivedMs = nowMs
    return sinceMs
  }

  /** Does a piece of work at once, or in the first turn that has room for it, in their order. */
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
      if (!this.#waiting.has(once)) return // it was overdue
      once()
      this.takeOverdue()
    }).catch(onFailure)
  }

  /** A busy node may have fewer turns than heartbeats come, and time for one in each. */
  takeOverdue (): void {
    const { ports: { clock }, pace } = this.#options
    let left = intervals.overdueBeatsAtOnce
    for (const [once, sinceMs] of this.#waiting) {
      if (left-- === 0 || clock.monotonicMs() - sinceMs < pace().heartbeatMs) return
      once()
    }
  }

  /**
   * Calls back once what has arrived is read; where the network does not answer, after `patienceMs`
   * all the same. While it waits, another call is dropped: the first one serves both.
   * @param call is told whether the network answered
   */
  caughtUp (patienceMs: number, call: (hasAnswered: boolean) => void): void {
    if (this.#isCatchingUp) return
    this.#isCatchingUp = true
    this.afterAll(patienceMs, hasAnswered => {
      this.#isCatchingUp = false
      call(hasAnswered)
    })
  }

  /** As caughtUp, for each call. */
  afterAll (patienceMs: number, call: (hasAnswered: boolean) => void): void {
    void this.readAll(patienceMs).then(hasAnswered => {
      if (!this.#closed) call(hasAnswered)
    }).catch(this.#options.onFailure)
  }

  /**
   * Resolves once everything that has arrived is read, or by then if the network does not answer
   * within `patienceMs`. A wait that took twice as long begins anew: the process stood still in it,
   * and more has arrived.
   * @returns whether the network answered in that time
   */
  async readAll (patienceMs: number): Promise<boolean> {
    const { clock } = this.#options.ports
    for (let tries = 1;; tries++) {
      const askedMs = goneByMs(clock)
      const hasAnswered = await this.#readOnce(patienceMs)
      const stoodStill = goneByMs(clock) - askedMs > 2 * patienceMs
      if (!stoodStill || this.#closed || tries === intervals.hearingTries) return hasAnswered
    }
  }

  async #readOnce (patienceMs: number): Promise<boolean> {
    const { transport, ports: { timers } } = this.#options
    let hasAnswered = false
    const flushed = async (): Promise<void> => {
      await transport.flush()
      hasAnswered = true
    }
    await settledWithin(flushed(), timers, patienceMs)
    // A later answer may follow heartbeats that wait behind this call.
    const wasInTime = hasAnswered
    await this.#turns.run(() => {}) // behind the work that waits
    return wasInTime
  }

  close (): void {
    this.#closed = true
  }
}
