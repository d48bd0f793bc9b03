/**
 * The means by which consumers pace themselves: an interruptible wait, a rate limit for each
 * consumer, and a limit on concurrent requests for each process.
 */
import { abortedBy } from '../engine/async/call.js'
import { Semaphore } from '../engine/async/concurrency.js'
import { TokenBucket } from '../engine/async/token-bucket.js'
import type { Limits } from '../engine/limits.js'
import type { Clock, Timers } from '../engine/ports.js'
import { timeSlicerOf, type SlicerPorts } from '../engine/time-slices.js'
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
 * Limits the records that a consumer reads per second. It allows them in portions of about a
 * twentieth of a second, so that a high rate does not cause one request per record. Up to 20
 * records per second, a portion is one record.
 */

/**
 * A rate-limited consumer accumulates this much time's worth of records and reads them in two
 * portions, so that a high rate does not cause one request per record.
 */
const RATE_BURST_MS = 100

function burstOf (perSecond: number): number {
  return Math.max(1, perSecond * RATE_BURST_MS / 1000)
}

export class RateLimit {
  readonly #clock: Clock
  /** Undefined if there is no limit. */
  readonly #bucket: TokenBucket | undefined

  /** @param perSecond records per second; Infinity for no limit */
  constructor (clock: Clock, perSecond: number) {
    this.#clock = clock
    const nowMs = clock.monotonicMs()
    if (perSecond < Infinity) this.#bucket = new TokenBucket(perSecond, burstOf(perSecond), nowMs)
  }

  /** The old and the new rate must both be finite, or both be Infinity. */
  changeTo (perSecond: number): void {
    if (this.#bucket === undefined) return
    this.#bucket.perSecond = perSecond
    this.#bucket.capacity = burstOf(perSecond)
  }

  /** The number of records that may be read now: 0 while less than half a burst is saved up. */
  get allowed (): number {
    if (this.#bucket === undefined) return Infinity
    const tokens = this.#bucket.refill(this.#clock.monotonicMs())
    return tokens >= portionOf(this.#bucket) ? Math.floor(tokens) : 0
  }

  /**
   * The time until a read is allowed. It is rounded up to a whole millisecond, because a timer
   * could round a fraction down to zero again and again.
   */
  get waitMs (): number {
    const bucket = this.#bucket
    if (bucket === undefined || this.allowed > 0) return 0
    return Math.max(1, Math.ceil(bucket.msUntil(portionOf(bucket))))
  }

  take (records: number): void {
    this.#bucket?.take(records)
  }
}

function portionOf ({ capacity }: TokenBucket): number {
  return Math.max(1, capacity / 2)
}

/*
 * Spreads out the requests of many consumers of one process and cache (SPEC C20).
 * Without it, one hint or a restored connection would make all of them send at once.
 *
 * - Consumers get their slots in order of arrival.
 * - A slot is a lease that expires after POLL_SLOT_MS. It is renewed while all nodes with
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

/**
 * The backoff of a consumer if no replica could answer or continue its cursor, and between two
 * attempts to find the committed cursors of its group.
 */
const CONSUMER_RETRY_MS = 20
/**
 * The cap on a consumer's backoff if a process has thousands of them, which would otherwise retry
 * constantly.
 */
const MAX_CONSUMER_RETRY_MS = 2000
/** A consumer gives its poll slot to others once a replica has not answered for this long. */
export const POLL_SLOT_MS = 100
/** A node answers limits.maxAskingConsumers small polls in about this time. */
const NEAR_ROUND_TRIP_MS = 4

export class RequestSlots {
  readonly #options: RequestSlotsOptions
  /**
   * Each consumer has at most two waiters, plus one for each replica that it compares digests with.
   */
  readonly #semaphore = new Semaphore(() => this.#slots)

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
    const times = Math.max(1, Math.floor(requests.farthestRoundTripMs / NEAR_ROUND_TRIP_MS))
    return Math.min(limits.maxAskingConsumers * times, limits.maxFarAskingConsumers)
  }

  /** How long a consumer waits before it retries, if no replica could answer. */
  get retryMs (): number {
    const { consumers, limits } = this.#options
    const rounds = Math.max(1, consumers.size / limits.maxAskingConsumers)
    return Math.min(Math.ceil(CONSUMER_RETRY_MS * rounds), MAX_CONSUMER_RETRY_MS)
  }

  /** @throws AbortedError if the consumer ends before it gets a slot; the errors of `ask` */
  run<T> (ending: AbortSignal, ask: () => Promise<T>): Promise<T> {
    return this.areMany ? this.#inSlot(ending, ask) : ask()
  }

  async #inSlot<T> (ending: AbortSignal, ask: () => Promise<T>): Promise<T> {
    const { ports, requests: { awaited } } = this.#options
    if (ending.aborted) throw abortedBy(ending, 'no')
    if (!this.#semaphore.tryAcquire()) await this.#semaphore.acquire(ending)
    let isHeld = true
    const free = (): void => {
      if (isHeld) this.#semaphore.release()
      isHeld = false
    }
    const checkLease = (): void => {
      if (!awaited.areAllAnswering(POLL_SLOT_MS)) free()
      else lease = ports.timers.after(POLL_SLOT_MS, checkLease)
    }
    let lease = ports.timers.after(POLL_SLOT_MS, checkLease)
    try {
      return await timeSlicerOf(ports).run(ask)
    } finally {
      lease.cancel()
      free()
    }
  }
}
