/**
 * The means by which consumers pace themselves: an interruptible wait, a rate limit for each
 * consumer, and a limit on concurrent requests for each process.
 */
import { abortedBy, onAbort } from '../engine/async/call.js'
import type { Limits } from '../engine/limits.js'
import type { Clock, Timers } from '../engine/ports.js'
import { timeSlicerOf, type SlicerPorts } from '../engine/time-slices.js'
import { intervals } from '../engine/timing.js'
import type { AwaitedNodes } from './client/request-client.js'

export class Wake {
  readonly #timers: Timers
  #pending = false
  #ended = false
  #resolve: (() => void) | undefined
  /** Ends a sleep that is under way. */
  #endSleep: (() => void) | undefined

  constructor (timers: Timers) {
    this.#timers = timers
  }

  /** Ends the current wait at once, or the next one if none is under way. */
  now (): void {
    if (this.#resolve === undefined) this.#pending = true
    else this.#resolve()
  }

  /** Ends every wait and sleep at once, now and from now on. */
  end (): void {
    this.#ended = true
    this.#endSleep?.()
    this.now()
  }

  /** Resolves when woken, or after `atMostMs`, which may be Infinity. */
  wait (atMostMs: number): Promise<void> {
    if (this.#pending || this.#ended) {
      this.#pending = false
      return Promise.resolve()
    }
    return new Promise(resolve => {
      const timer = atMostMs === Infinity ? null : this.#timers.after(atMostMs, () => this.now())
      this.#resolve = () => {
        this.#resolve = undefined
        timer?.cancel()
        resolve()
      }
    })
  }

  /** Resolves after `forMs`. Waking does not cut a sleep short, only the end does. */
  async sleep (forMs: number): Promise<void> {
    if (this.#ended) return
    await new Promise<void>(resolve => {
      const timer = this.#timers.after(forMs, () => this.#endSleep?.())
      this.#endSleep = () => {
        this.#endSleep = undefined
        timer.cancel()
        resolve()
      }
    })
  }
}

/*
 * A token bucket that limits the records a consumer reads per second. It releases tokens in
 * portions of about a twentieth of a second, so that a high rate does not cause one request per
 * record. Up to 20 records per second, a portion is one record.
 */

export class RateLimit {
  readonly #clock: Clock
  #perSecond: number
  #tokens: number
  #filledMs: number

  /** @param perSecond records per second; Infinity for no limit */
  constructor (clock: Clock, perSecond: number) {
    this.#clock = clock
    this.#perSecond = perSecond
    this.#tokens = this.#capacity
    this.#filledMs = clock.monotonicMs()
  }

  /** The old and the new rate must both be finite, or both be Infinity. */
  changeTo (perSecond: number): void {
    this.#perSecond = perSecond
  }

  get #capacity (): number {
    return Math.max(1, this.#perSecond * intervals.rateBurstMs / 1000)
  }

  /** The number of records that may be read now: 0 while less than half a burst is saved up. */
  get allowed (): number {
    if (this.#perSecond === Infinity) return Infinity
    const now = this.#clock.monotonicMs()
    this.#tokens = Math.min(
      this.#capacity,
      this.#tokens + (now - this.#filledMs) / 1000 * this.#perSecond
    )
    this.#filledMs = now
    return this.#tokens >= this.#portion ? Math.floor(this.#tokens) : 0
  }

  get #portion (): number {
    return Math.max(1, this.#capacity / 2)
  }

  /**
   * The time until a read is allowed. It is rounded up to a whole millisecond, because a timer
   * could round a fraction down to zero again and again.
   */
  get waitMs (): number {
    return this.allowed > 0
      ? 0
      : Math.max(1, Math.ceil((this.#portion - this.#tokens) / this.#perSecond * 1000))
  }

  take (records: number): void {
    this.#tokens -= records
  }
}

/*
 * A semaphore that spreads out the requests of many consumers of one process and cache (SPEC C20).
 * Without it, one hint or a restored connection would make all of them send at once.
 *
 * - Consumers get their slots in order of arrival.
 * - A slot is a lease that expires after intervals.askingSlotMs. It is renewed while all nodes with
 *   open requests keep answering, because more requests would only slow them down.
 * - No consumer waits if the process has at most limits.maxAskingConsumers consumers.
 */

export interface RequestSlotsOptions {
  readonly ports: SlicerPorts
  readonly limits: Limits
  readonly requests: {
    readonly farthestRoundTripMs: number,
    readonly awaited: Pick<AwaitedNodes, 'areAllAnswering'>
  }
  readonly consumers: { readonly size: number }
}

export class RequestSlots {
  readonly #options: RequestSlotsOptions
  /**
   * Each consumer has at most two waiters, plus one for each replica that it compares digests with.
   */
  readonly #waiting = new Set<() => void>()
  #taken = 0

  constructor (options: RequestSlotsOptions) {
    this.#options = options
  }

  /** Whether the process has more consumers than slots. */
  get areMany (): boolean {
    return this.#options.consumers.size > this.#options.limits.maxAskingConsumers
  }

  /** Grows with the round-trip time, because a request in transit puts no load on a node. */
  get #slots (): number {
    const { requests, limits } = this.#options
    const times = Math.max(1, Math.floor(requests.farthestRoundTripMs / intervals.nearTripMs))
    return Math.min(limits.maxAskingConsumers * times, limits.maxFarAskingConsumers)
  }

  /** How long a consumer waits before it retries, if no replica could answer. */
  get retryMs (): number {
    const { consumers, limits } = this.#options
    const rounds = Math.max(1, consumers.size / limits.maxAskingConsumers)
    return Math.min(Math.ceil(intervals.consumerRetryMs * rounds), intervals.maxConsumerRetryMs)
  }

  /** @throws AbortedError if the consumer ends before it gets a slot; the errors of `ask` */
  run<T> (ending: AbortSignal, ask: () => Promise<T>): Promise<T> {
    return this.areMany ? this.#inSlot(ending, ask) : ask()
  }

  async #inSlot<T> (ending: AbortSignal, ask: () => Promise<T>): Promise<T> {
    const { ports, requests: { awaited } } = this.#options
    if (ending.aborted) throw abortedBy(ending, 'no')
    if (this.#waiting.size === 0 && this.#taken < this.#slots) this.#taken++
    else await this.#wait(ending)
    let isHeld = true
    const free = (): void => {
      if (isHeld) this.#release()
      isHeld = false
    }
    const checkLease = (): void => {
      if (!awaited.areAllAnswering(intervals.askingSlotMs)) free()
      else lease = ports.timers.after(intervals.askingSlotMs, checkLease)
    }
    let lease = ports.timers.after(intervals.askingSlotMs, checkLease)
    try {
      return await timeSlicerOf(ports).run(ask)
    } finally {
      lease.cancel()
      free()
    }
  }

  #wait (ending: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const give = (): void => {
        stop()
        resolve()
      }
      const stop = onAbort(ending, () => {
        this.#waiting.delete(give)
        reject(abortedBy(ending, 'no'))
      })
      this.#waiting.add(give)
    })
  }

  #release (): void {
    this.#taken--
    for (const give of this.#waiting) {
      if (this.#taken >= this.#slots) return
      this.#taken++
      this.#waiting.delete(give)
      give()
    }
  }
}
